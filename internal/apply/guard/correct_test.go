package guard

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"crypto/sha256"
	"encoding/binary"
	"encoding/gob"
	"encoding/json"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

// format is a way to write a state, and to read it back.
type format struct {
	write func(to io.Writer, state []byte) (count int, err error)
	read  func(from io.Reader) ([]byte, error)
}

// formatted is an application with a format. It is also its own snapshot.
type formatted struct {
	format
	state []byte
}

func (a *formatted) Snapshot() (app.Snapshot, error) { return a, nil }
func (a *formatted) Release()                        {}

func (a *formatted) WriteTo(to io.Writer) (int64, error) {
	count, err := a.write(to, a.state)
	return int64(count), err
}

func (a *formatted) Restore(from io.Reader) (err error) {
	a.state, err = a.read(from)
	return err
}

// compress returns the size before compression.
func compress(packer io.WriteCloser, state []byte) (int, error) {
	count, _ := packer.Write(state) // Close returns the error
	return count, packer.Close()
}

func readGzip(from io.Reader) ([]byte, error) {
	unpacked, err := gzip.NewReader(from)
	if err != nil {
		return nil, err
	}
	unpacked.Multistream(false)
	return io.ReadAll(unpacked)
}

var formats = map[string]format{
	"raw": {io.Writer.Write, io.ReadAll},
	"json": {func(to io.Writer, state []byte) (int, error) { return 0, json.NewEncoder(to).Encode(state) },
		func(from io.Reader) (state []byte, err error) { return state, json.NewDecoder(from).Decode(&state) }},
	"gob": {func(to io.Writer, state []byte) (int, error) { return len(state), gob.NewEncoder(to).Encode(state) },
		func(from io.Reader) (state []byte, err error) { return state, gob.NewDecoder(from).Decode(&state) }},
	"length first": {func(to io.Writer, state []byte) (int, error) {
		return to.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(state))), state...))
	}, func(from io.Reader) ([]byte, error) {
		var size uint32
		if err := binary.Read(from, binary.BigEndian, &size); err != nil {
			return nil, err
		}
		state := make([]byte, size)
		_, err := io.ReadFull(from, state)
		return state, err
	}},
	"gzip": {func(to io.Writer, state []byte) (int, error) { return compress(gzip.NewWriter(to), state) }, readGzip},
	"gzip and a checksum": {func(to io.Writer, state []byte) (int, error) {
		count, _ := compress(gzip.NewWriter(to), state) // the next Write returns the error
		sum := sha256.Sum256(state)
		_, err := to.Write(sum[:])
		return count, err
	}, func(from io.Reader) ([]byte, error) {
		whole, err := io.ReadAll(from)
		if err != nil {
			return nil, err
		}
		return readGzip(bytes.NewReader(whole))
	}},
	"zlib": {func(to io.Writer, state []byte) (int, error) { return compress(zlib.NewWriter(to), state) },
		func(from io.Reader) ([]byte, error) {
			unpacked, err := zlib.NewReader(from)
			if err != nil {
				return nil, err
			}
			return io.ReadAll(unpacked)
		}},
}

// A complete snapshot is accepted, and so is a Restore of it, whether the application is new or has a state.
func TestCorrectApplications(t *testing.T) {
	noise := make([]byte, 5*bufferUnit)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // it never fails
	states := [][]byte{nil, []byte(" \n"), []byte("\x1f\x8b\x08-header"), noise[:bufferUnit-4], noise[:bufferUnit],
		noise[:bufferUnit+1], noise, make([]byte, 2*bufferUnit), bytes.Repeat([]byte("text"), 1<<15)}
	for name, f := range formats {
		for i, state := range states {
			var stored bytes.Buffer
			taken, _ := new(Guard).Snapshot((&formatted{f, state}).Snapshot)
			if _, err := taken.WriteTo(&stored); err != nil {
				t.Errorf("%s, state %d: WriteTo: %v", name, i, err)
				continue
			}
			for _, comparable := range []bool{false, true} {
				g, a := new(Guard), &formatted{format: f}
				for range 2 {
					from := &Source{Reader: bytes.NewReader(stored.Bytes()), Comparable: func() bool { return comparable }}
					if err := g.Restore(a, from); err != nil || !bytes.Equal(a.state, state) {
						t.Errorf("%s, state %d: Restore has %d bytes: %v", name, i, len(a.state), err)
					}
					a.state = []byte("later")
					g.Changed()
				}
			}
		}
	}
}

// versioned is an application that may convert formats.
type versioned struct{ *formatted }

func (versioned) NewestVersion() int { return 1 }

// A conversion from an earlier format can look like a faulty Restore. The errors name remedies that work.
func TestRemediesForAnEarlierFormat(t *testing.T) {
	unstamped := format{io.Writer.Write, func(from io.Reader) ([]byte, error) {
		whole, err := io.ReadAll(from)
		return bytes.TrimSuffix(whole, []byte(" stamp")), err
	}}
	create := func() *formatted { return &formatted{unstamped, []byte("initial")} }
	source := func(text string) *Source {
		return &Source{Reader: strings.NewReader(text), Comparable: func() bool { return true }}
	}
	used := &Guard{state: changed}
	for remedy, c := range map[string]struct{ before, after error }{
		"app.Versioned": {new(Guard).Restore(create(), source("initial stamp")),
			new(Guard).Restore(versioned{create()}, source("initial stamp"))},
		"empty database": {used.Restore(create(), source("other stamp")),
			new(Guard).Restore(create(), source("other stamp"))},
	} {
		if c.before == nil || !strings.Contains(c.before.Error(), remedy) || c.after != nil {
			t.Errorf("%s: before the remedy: %v; after it: %v", remedy, c.before, c.after)
		}
	}
}
