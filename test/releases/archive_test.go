package releases

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// extract unpacks an archive of plain files.
func extract(t *testing.T, archive, dir string) {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err == nil {
			err = write(filepath.Join(dir, filepath.FromSlash(h.Name)), h, r)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// write writes a file or folder of an archive.
func write(path string, h *tar.Header, from io.Reader) error {
	if h.FileInfo().IsDir() {
		return os.MkdirAll(path, h.FileInfo().Mode())
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, h.FileInfo().Mode())
	if err != nil {
		return err
	}
	_, err = io.Copy(f, from)
	return errors.Join(err, f.Close())
}

// address is one in a cluster.toml.
var address = regexp.MustCompile(`127\.0\.0\.1:\d+`)

// move gives the replicas in a folder addresses that are free. What replicas have signed does not have them.
func move(t *testing.T, dir string) {
	t.Helper()
	const most = 2 * 6
	base := proctest.Ports(t, most)
	files, err := filepath.Glob(filepath.Join(dir, "r*", "cluster*.toml")) // the former ones, too: those are asked as well
	if err != nil || len(files) == 0 {
		t.Fatalf("no replicas in %s: %v", dir, err)
	}
	nodes, err := filepath.Glob(filepath.Join(dir, "r*", "node.toml")) // with forwarded ports, they have others
	if err != nil {
		t.Fatal(err)
	}
	moved := map[string]string{}
	for _, file := range append(append(files, nodes...), filepath.Join(dir, "cluster.toml")) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		text = address.ReplaceAllFunc(text, func(was []byte) []byte {
			if moved[string(was)] == "" {
				moved[string(was)] = fmt.Sprintf("127.0.0.1:%d", base+len(moved))
			}
			return []byte(moved[string(was)])
		})
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if len(moved) > most {
		t.Fatalf("%s has %d addresses", dir, len(moved))
	}
}

// serveNothing turns off a replica's metrics in its node.toml: they would take a port that somebody else may have found
// free. The section for them is the last, if there is one.
func serveNothing(t *testing.T, file string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err == nil {
		text, _, _ = bytes.Cut(text, []byte("[admin]\n"))
		err = os.WriteFile(file, append(text, "[admin]\nlisten = \"off\"\n"...), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}
