package main

import (
	"archive/tar"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// archive writes NAME.tar.gz, which has the programs and the shared files in the directory NAME.
func (r *release) archive(name string, programs []file) error {
	return create(filepath.Join(r.out, name+".tar.gz"), func(w io.Writer) error {
		packed := gzip.NewWriter(w)
		return errors.Join(writeTar(packed, name, slices.Concat(programs, r.shared), r.date), packed.Close())
	})
}

// create writes a file that is whole, or not there.
func create(name string, write func(io.Writer) error) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	f, err := os.Create(name + ".new")
	if err != nil {
		return err
	}
	if err := errors.Join(write(f), f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return os.Rename(f.Name(), name)
}

// writeTar writes files below a folder, with their folders before them. Nothing in it tells where or by whom it was
// made.
func writeTar(w io.Writer, folder string, files []file, date time.Time) error {
	t := tar.NewWriter(w)
	known := map[string]bool{".": true, "/": true}
	for _, f := range files {
		name := path.Join(folder, filepath.ToSlash(f.to))
		if err := writeFolders(t, path.Dir(name), known, date); err != nil {
			return err
		}
		if err := writeFile(t, name, f, date); err != nil {
			return err
		}
	}
	return t.Close()
}

func writeFolders(t *tar.Writer, name string, known map[string]bool, date time.Time) error {
	if known[name] {
		return nil
	}
	known[name] = true
	if err := writeFolders(t, path.Dir(name), known, date); err != nil {
		return err
	}
	return t.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: 0o755, ModTime: date})
}

func writeFile(t *tar.Writer, name string, f file, date time.Time) error {
	if f.mode&os.ModeSticky != 0 { // a directory that all users share, such as /tmp
		return t.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: 0o1000 | int64(f.mode.Perm()),
			ModTime: date})
	}
	if f.mode.Type() == os.ModeSymlink {
		return t.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: f.from,
			Mode: int64(f.mode.Perm()), ModTime: date})
	}
	if f.mode.IsDir() { // an empty one, for whoever runs in the container
		return t.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: int64(f.mode.Perm()), Uid: user,
			Gid: user, ModTime: date})
	}
	from, err := os.Open(f.from)
	if err != nil {
		return err
	}
	defer from.Close()
	info, err := from.Stat()
	if err != nil {
		return err
	}
	h := &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: info.Size(), Mode: int64(f.mode.Perm()), ModTime: date}
	if err := t.WriteHeader(h); err != nil {
		return err
	}
	_, err = io.Copy(t, from)
	return err
}

// sums writes SHA256SUMS, as sha256sum --check reads it.
func (r *release) sums(names []string) error {
	slices.Sort(names)
	var text strings.Builder
	for _, name := range names {
		f, err := os.Open(filepath.Join(r.out, name))
		if err != nil {
			return err
		}
		sum := sha256.New()
		_, err = io.Copy(sum, f)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
		fmt.Fprintf(&text, "%x  %s\n", sum.Sum(nil), name)
	}
	return create(filepath.Join(r.out, "SHA256SUMS"), func(w io.Writer) error {
		_, err := io.WriteString(w, text.String())
		return err
	})
}
