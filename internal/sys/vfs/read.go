package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
)

// Size limits in bytes. docs/reference/files.md lists the limits that users can meet.
const (
	MaxFile   = 16 << 20  // a file that has no limit of its own
	MaxSecret = 64 << 10  // a private key, a key share, a token or a PIN
	maxStream = 128 << 20 // a pipe or a device, which shows its size only by filling memory
)

// TooLargeError reports that a file or a stream exceeds its size limit.
type TooLargeError struct {
	Limit int64 // bytes
}

// Error states the limit. The caller adds the name of the file, and a remedy.
func (e *TooLargeError) Error() string {
	size, unit := e.Limit, "bytes"
	for _, larger := range []string{"KiB", "MiB", "GiB"} {
		if size > 0 && size%1024 == 0 {
			size, unit = size/1024, larger
		}
	}
	return fmt.Sprintf("it is larger than %d %s, its size limit", size, unit)
}

// IsTooLarge reports whether err is or wraps a *TooLargeError.
func IsTooLarge(err error) bool { return errors.As(err, new(*TooLargeError)) }

// ReadFile reads a whole file of at most MaxFile bytes.
func ReadFile(path string) ([]byte, error) {
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadAll(f, MaxFile)
}

// ReadAll reads a file or a stream to its end, and is the only function that does. Input of more than limit bytes is a
// *TooLargeError, inside an *fs.PathError if from is a file. An oversized regular file is refused without reading it.
func ReadAll(from io.Reader, limit int64) ([]byte, error) { return ReadInto(nil, from, limit) }

// ReadInto is ReadAll, and reuses the memory of buffer for a regular file.
func ReadInto(buffer []byte, from io.Reader, limit int64) (data []byte, err error) {
	var size int64 // 0 if unknown
	f, isFile := from.(File)
	if isFile {
		info, err := f.Stat()
		if err != nil {
			return nil, err
		}
		if info.Mode().IsRegular() {
			size = info.Size()
		}
	}
	if size == 0 {
		limit = min(limit, maxStream)
	}
	var tooLarge error = &TooLargeError{limit}
	if isFile {
		tooLarge = &fs.PathError{Op: "read", Path: f.Name(), Err: tooLarge}
	}
	from = io.LimitReader(from, limit+1)
	switch {
	case size > limit:
		return nil, tooLarge
	case size > 0:
		b := bytes.NewBuffer(buffer[:0])
		b.Grow(int(size) + bytes.MinRead) // enough to reach the end of the file without growing
		_, err = b.ReadFrom(from)
		data = b.Bytes()
	default:
		data, err = io.ReadAll(from)
	}
	if int64(len(data)) > limit {
		return nil, tooLarge
	}
	return data, err
}
