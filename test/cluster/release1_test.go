package cluster

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestRelease1Opens: a replica that release 1 wrote, and that was killed then, has all that it once acknowledged,
// whether it goes through its whole log or begins with an image of the core.
func TestRelease1Opens(t *testing.T) {
	skipIfShort(t)
	for name, a := range map[string]app.Application{"log": echo, "image": stateless{echo}} {
		vtime.Run(t, name, func(t *testing.T) {
			dir := t.TempDir()
			unpack(t, filepath.Join("testdata", "release1", "echo-r2.tar.gz"), dir)
			cfg, err := prime.LoadConfig(filepath.Join(dir, "r2"))
			if err != nil {
				t.Fatal(err)
			}
			for i := range cfg.Cluster.Replicas { // nobody else is asked
				cfg.Cluster.Replicas[i].PeerAddress = listen(t).Addr().String()
				cfg.Cluster.Replicas[i].ClientAddress = listen(t).Addr().String()
			}
			r, err := prime.Open(cfg, a, prime.WithListeners(listen(t), listen(t)), prime.WithChecks())
			if err != nil {
				t.Fatal(err)
			}
			defer r.CloseNow()
			const last = 139 // ordinal that r2 acknowledged updates of
			records, err := r.Records(within(t), last)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := r.Records(within(t), 1); (err == nil) != (name == "log") {
				t.Errorf("records since the beginning: %v", err)
			}
			for _, want := range []string{"echo-r2-33-2", "echo-r2-33-3", "echo-r2-33-4"} {
				if !slices.ContainsFunc(records, func(r app.Record) bool {
					return r.Ordinal == last &&
						string(r.Payload) == want
				}) {
					t.Errorf("%s was acknowledged in ordinal %d, and is not there: %+v", want, last, records)
				}
			}
		})
	}
}

// stateless is an application whose snapshots are empty.
type stateless struct{ app.Application }

func (stateless) Snapshot() (app.Snapshot, error) { return app.Bytes(nil), nil }

func (stateless) Restore(from io.Reader) error {
	_, err := io.Copy(io.Discard, from)
	return err
}

// unpack extracts an archive of plain files.
func unpack(t *testing.T, archive, dir string) {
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
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if h.FileInfo().IsDir() {
			err = os.MkdirAll(path, 0o700)
		} else {
			var text []byte
			if text, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(path, text, h.FileInfo().Mode())
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}
