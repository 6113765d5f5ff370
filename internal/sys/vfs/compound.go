package vfs

import (
	"cmp"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// The functions of this file consist of several calls of an FS, so a test can fail each step.

// WriteFile is os.WriteFile. It does not sync.
func WriteFile(path string, data []byte, perm fs.FileMode) error {
	f, err := OpenWith(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return cmp.Or(err, f.Close())
}

// MkdirAll is os.MkdirAll. It does not sync.
func MkdirAll(dir string, perm fs.FileMode) error {
	if dir != "" {
		dir = filepath.Clean(dir)
	}
	err := Mkdir(dir, perm)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		if err = MkdirAll(parent, perm); err == nil {
			err = Mkdir(dir, perm)
		}
	}
	if err == nil {
		return nil
	}
	info, statErr := Stat(dir)
	switch {
	case statErr != nil:
		return err
	case !info.IsDir():
		return &fs.PathError{Op: "mkdir", Path: dir, Err: syscall.ENOTDIR}
	}
	return nil
}

// RemoveAll is os.RemoveAll.
func RemoveAll(path string) error {
	if _, ok := beneath(For(path)).(OS); ok || path == "" {
		return removeNative(For(path), path)
	}
	err := Remove(path)
	if errors.Is(err, syscall.ENOTEMPTY) {
		var entries []fs.DirEntry
		entries, err = ReadDir(path)
		for _, e := range entries {
			err = cmp.Or(err, RemoveAll(filepath.Join(path, e.Name())))
		}
		err = cmp.Or(err, Remove(path))
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// CreateTemp is os.CreateTemp.
func CreateTemp(dir, pattern string) (f File, err error) {
	_, err = makeTemp(dir, pattern, func(path string) (err error) {
		f, err = OpenWith(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
		return err
	})
	return f, err
}

// MkdirTemp is os.MkdirTemp.
func MkdirTemp(dir, pattern string) (string, error) { return MkdirTempMode(dir, pattern, 0o700) }

// MkdirTempMode is MkdirTemp with the given permissions.
func MkdirTempMode(dir, pattern string, perm fs.FileMode) (string, error) {
	return makeTemp(dir, pattern, func(path string) error { return Mkdir(path, perm) })
}

// tempAttempts is how many random names are tried.
const tempAttempts = 10000

func makeTemp(dir, pattern string, create func(path string) error) (string, error) {
	const separator = string(os.PathSeparator)
	if strings.Contains(pattern, separator) {
		return "", &fs.PathError{Op: "createtemp", Path: pattern, Err: fs.ErrInvalid}
	}
	prefix, suffix := pattern, ""
	if i := strings.LastIndexByte(pattern, '*'); i >= 0 {
		prefix, suffix = pattern[:i], pattern[i+1:]
	}
	prefix = strings.TrimSuffix(cmp.Or(dir, os.TempDir()), separator) + separator + prefix
	for attempt := 1; ; attempt++ {
		path := prefix + strconv.FormatUint(uint64(rand.Uint32()), 10) + suffix
		err := create(path)
		if err == nil {
			return path, nil
		}
		if !errors.Is(err, fs.ErrExist) || attempt == tempAttempts {
			return "", err
		}
	}
}

// Match returns the paths of the entries of dir whose names match a pattern of filepath.Match, sorted. Unlike
// filepath.Glob, it takes dir literally and reports I/O errors. A directory that does not exist has no entries.
func Match(dir, pattern string) ([]string, error) {
	entries, err := ReadDir(filepath.Clean(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	var paths []string
	for _, e := range entries {
		ok, err := filepath.Match(pattern, e.Name())
		if err != nil {
			return nil, err
		}
		if ok {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, nil
}

// WalkDir is filepath.WalkDir.
func WalkDir(root string, visit fs.WalkDirFunc) error {
	if native(root) {
		return filepath.WalkDir(root, visit)
	}
	return fs.WalkDir(walker{}, root, visit)
}

// walker adapts this package to fs.WalkDir.
type walker struct{}

func (walker) Open(path string) (fs.File, error)         { return Open(path) }
func (walker) Stat(path string) (fs.FileInfo, error)     { return Lstat(path) }
func (walker) ReadDir(dir string) ([]fs.DirEntry, error) { return ReadDir(dir) }
