package cluster

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing/iotest"

	"github.com/primebft/prime/app"
)

// diary is an application whose state is all payloads in a row. Its mistake replaces a part of its snapshots.
type diary struct {
	mistake
	mu       latch
	text     []byte
	position []byte // as an app.Database
	taken    int
}

// mistake is a way to write Snapshot, WriteTo, Release or Restore.
type mistake struct {
	name     string
	harmless bool // otherwise the host must report it
	checked  bool // apptest must report it
	snapshot func(d *diary, text []byte) (app.Snapshot, error)
	write    func(to io.Writer, text []byte) (int, error)
	restore  func(from io.Reader, old []byte) ([]byte, error)
	encodes  bool // write and restore have their own format
}

func (d *diary) state() []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	return bytes.Clone(d.text)
}

func (d *diary) Query(payload []byte) ([]byte, bool) { return d.state(), string(payload) == "get" }

func (d *diary) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		if answer, ok := d.Query(r.Payload); ok {
			return answer
		}
		d.mu.Lock()
		defer d.mu.Unlock()
		d.text = append(d.text, r.Payload...)
		return nil
	}).Deliver(batch)
}

func (d *diary) Snapshot() (app.Snapshot, error) {
	text := d.state()
	switch d.taken++; {
	case d.snapshot != nil:
		return d.snapshot(d, text)
	case d.write != nil:
		return &scripted{write: func(to io.Writer) (int, error) { return d.write(to, text) }}, nil
	}
	return app.Bytes(text), nil
}

func (d *diary) Restore(from io.Reader) (err error) {
	var text []byte
	if d.restore != nil {
		text, err = d.restore(from, d.state())
	} else {
		text, err = io.ReadAll(from)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.text = text
	return err
}

func (d *diary) Position() ([]byte, error) { return d.position, nil }
func (d *diary) Empty() (bool, error)      { return len(d.state()) == 0, nil }

func (d *diary) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	d.position = bytes.Clone(position)
	return d.Deliver(batch), nil
}

func (d *diary) Clear() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.name != merges {
		d.text = nil
	}
	return nil
}

// scripted is a snapshot whose methods are functions.
type scripted struct {
	write   func(to io.Writer) (int, error)
	release func()
}

func (s *scripted) WriteTo(to io.Writer) (int64, error) {
	n, err := s.write(to)
	return int64(n), err
}

func (s *scripted) Release() {
	if s.release != nil {
		s.release()
	}
}

const merges, drops, loses = "Restore merges", "Restore drops what it has read", "Restore loses a part"

var mistakes = slices.Concat(snapshotMistakes, writeMistakes, restoreMistakes)

var snapshotMistakes = []mistake{
	{name: "none", harmless: true},
	{name: "nil for a state", checked: true, snapshot: func(*diary, []byte) (app.Snapshot, error) { return nil, nil }},
	{name: "typed nil", checked: true,
		snapshot: func(*diary, []byte) (app.Snapshot, error) { return (*scripted)(nil), nil }},
	{name: "snapshot with an error", checked: true, snapshot: func(_ *diary, text []byte) (app.Snapshot, error) {
		return app.Bytes(text[:len(text)/2]), errors.New("cannot encode")
	}},
	{name: "wrapped ErrNoSnapshot at first", harmless: true, snapshot: func(d *diary, text []byte) (app.Snapshot, error) {
		if d.taken == 1 {
			return app.Bytes(nil), fmt.Errorf("busy: %w", app.ErrNoSnapshot)
		}
		return app.Bytes(text), nil
	}},
	{name: "Snapshot panics", checked: true, snapshot: func(*diary, []byte) (app.Snapshot, error) { panic("bug") }},
	{name: "Bytes of live memory", harmless: true, snapshot: func(_ *diary, text []byte) (app.Snapshot, error) {
		defer clear(text)
		return app.Bytes(text), nil
	}},
	{name: "Release panics", checked: true, snapshot: func(_ *diary, text []byte) (app.Snapshot, error) {
		return &scripted{func(to io.Writer) (int, error) { return to.Write(text) }, func() { panic("bug") }}, nil
	}},
	{name: "Release flushes", checked: true, snapshot: func(_ *diary, text []byte) (app.Snapshot, error) {
		buffer := bufio.NewWriter(io.Discard)
		return &scripted{func(to io.Writer) (int, error) {
			buffer = bufio.NewWriterSize(to, 1<<20)
			_, err := buffer.Write(text)
			return 0, err
		}, func() { _ = buffer.Flush() }}, nil
	}},
}

var writeMistakes = []mistake{
	{name: "WriteTo ignores errors", harmless: true, checked: true, write: func(to io.Writer, text []byte) (int, error) {
		_, _ = to.Write(text)
		return len(text), nil
	}},
	{name: "WriteTo counts too little", harmless: true, write: func(to io.Writer, text []byte) (int, error) {
		_, err := to.Write(text)
		return 0, err
	}},
	{name: "WriteTo counts before compression", harmless: true, encodes: true,
		write: func(to io.Writer, text []byte) (int, error) {
			packer := gzip.NewWriter(to)
			n, _ := packer.Write(text)
			return n, packer.Close()
		}, restore: func(from io.Reader, _ []byte) ([]byte, error) {
			unpacked, err := gzip.NewReader(from)
			if err != nil {
				return nil, err
			}
			return io.ReadAll(unpacked)
		}},
	{name: "WriteTo does not flush", checked: true, write: func(to io.Writer, text []byte) (int, error) {
		return bufio.NewWriterSize(to, 1<<20).Write(text)
	}},
	{name: "WriteTo does not flush after a large value", checked: true,
		write: func(to io.Writer, text []byte) (n int, err error) {
			buffer := bufio.NewWriter(to)
			for _, part := range [][]byte{text[:min(1, len(text))], make([]byte, 9000), text[:min(100, len(text))]} {
				written, _ := buffer.Write(part)
				n += written
			}
			return n, nil
		}},
	{name: "WriteTo does not close gzip", checked: true, write: func(to io.Writer, text []byte) (int, error) {
		return gzip.NewWriter(to).Write(text)
	}},
	{name: "WriteTo neither flushes nor counts", checked: true, write: func(to io.Writer, text []byte) (int, error) {
		buffer := bufio.NewWriter(to)
		for _, b := range append(make([]byte, 5000), text...) {
			_ = buffer.WriteByte(b)
		}
		return 0, nil
	}},
	{name: "WriteTo neither closes gzip nor counts", checked: true, write: func(to io.Writer, text []byte) (int, error) {
		_, err := gzip.NewWriter(to).Write(text)
		return 0, err
	}},
	{name: "WriteTo returns io.EOF", checked: true, write: func(to io.Writer, text []byte) (int, error) {
		n, _ := to.Write(text[:len(text)/2])
		return n, io.EOF
	}},
	{name: "WriteTo panics", checked: true, write: func(to io.Writer, text []byte) (int, error) {
		_, _ = to.Write(text[:len(text)/2])
		panic("bug")
	}},
	{name: "WriteTo reuses its buffer", harmless: true, write: func(to io.Writer, text []byte) (int, error) {
		n, err := io.CopyBuffer(to, iotest.HalfReader(bytes.NewReader(text)), make([]byte, 512))
		clear(text)
		return int(n), err
	}},
}

var restoreMistakes = []mistake{
	{name: "json.Decoder", harmless: true, encodes: true,
		write: func(to io.Writer, text []byte) (int, error) { return 0, json.NewEncoder(to).Encode(text) },
		restore: func(from io.Reader, _ []byte) (text []byte, err error) {
			return text, json.NewDecoder(iotest.OneByteReader(from)).Decode(&text) // it leaves the newline
		}},
	{name: "gob", harmless: true, encodes: true,
		write: func(to io.Writer, text []byte) (int, error) { return 0, gob.NewEncoder(to).Encode(text) },
		restore: func(from io.Reader, _ []byte) (text []byte, err error) {
			return text, gob.NewDecoder(from).Decode(&text)
		}},
	{name: "one large Read", harmless: true, checked: true, restore: func(from io.Reader, _ []byte) ([]byte, error) {
		text := make([]byte, 1<<20)
		n, err := from.Read(text)
		return text[:n], err
	}},
	{name: "one small Read", checked: true, restore: func(from io.Reader, _ []byte) ([]byte, error) {
		text := make([]byte, 8)
		n, err := from.Read(text)
		return text[:n], err
	}},
	{name: "Restore reads nothing", checked: true, restore: func(io.Reader, []byte) ([]byte, error) { return nil, nil }},
	{name: drops, checked: true, restore: func(from io.Reader, old []byte) ([]byte, error) {
		_, err := io.ReadAll(from)
		return old, err
	}},
	{name: loses, checked: true, restore: lossy.restore},
	{name: "swallowed errors", harmless: true, checked: true, restore: func(from io.Reader, _ []byte) ([]byte, error) {
		text, _ := io.ReadAll(from)
		return text, nil
	}},
	{name: "Restore returns io.EOF", checked: true, restore: func(from io.Reader, _ []byte) ([]byte, error) {
		text, _ := io.ReadAll(from)
		return text[:len(text)/2], io.EOF
	}},
	{name: merges, checked: true, restore: func(from io.Reader, old []byte) ([]byte, error) {
		text, err := io.ReadAll(from)
		return append(old, text...), err
	}},
	{name: "Restore panics", checked: true, restore: func(io.Reader, []byte) ([]byte, error) { panic("bug") }},
}
