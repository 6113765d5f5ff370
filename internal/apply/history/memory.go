package history

import (
	"bytes"
	"io"
	"sync"
)

// medium holds the bytes of a File.
type medium interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// InMemory returns a File that needs no file system, for simulations. maxBytes is Options.MaxBytes.
func InMemory(maxBytes int64) *File {
	return &File{o: Options{Path: "the history in memory", MaxBytes: maxBytes}, file: &memory{}, buffer: head()}
}

// memory is a medium that is only appended to.
type memory struct {
	mu    sync.Mutex
	bytes []byte
}

func (m *memory) WriteAt(b []byte, offset int64) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.bytes = append(m.bytes[:offset], b...)
	return len(b), nil
}

func (m *memory) ReadAt(b []byte, offset int64) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return bytes.NewReader(m.bytes).ReadAt(b, offset)
}

func (*memory) Close() error { return nil }
