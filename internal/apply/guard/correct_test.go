package guard

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"crypto/sha256"
	"encoding/binary"
	"encoding/gob"
	"encoding/json"
	"errors"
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
	"bufio": {func(to io.Writer, state []byte) (int, error) {
		buffer := bufio.NewWriter(to)
		for _, b := range state {
			_ = buffer.WriteByte(b) // Flush returns the error
		}
		return 0, buffer.Flush()
	}, io.ReadAll},
	"bufio that ReadFrom has emptied": {func(to io.Writer, state []byte) (int, error) {
		buffer := bufio.NewWriter(to)
		_, _ = buffer.ReadFrom(bytes.NewReader(state)) // Flush returns the error
		return 0, buffer.Flush()
	}, io.ReadAll},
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

// Go 1.27 compresses a state to other bytes than Go 1.26, so the replica would contradict those of the earlier build.
func TestRemedyForAnotherCompressor(t *testing.T) {
	const byEarlierGo = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff" +
		"\x2a\x2e\x49\x2c\x49\x05\x04\x00\x00\xff\xff\xfb\xd2\x93\xa3\x05\x00\x00\x00"
	a := &formatted{format: formats["gzip"]}
	err := new(Guard).Restore(a, compared(strings.NewReader(byEarlierGo)))
	if string(a.state) != "state" || err == nil || !strings.Contains(err.Error(), "#upgrade-go-or-a-library") {
		t.Errorf("restored %q: %v", a.state, err)
	}
}

// A conversion from an earlier format looks like a Restore that loses a part. The error names a remedy that works.
func TestRemedyForAnEarlierFormat(t *testing.T) {
	a := &formatted{format: format{io.Writer.Write, func(from io.Reader) ([]byte, error) {
		whole, err := io.ReadAll(from)
		return bytes.TrimSuffix(whole, []byte(" stamp")), err
	}}}
	if err := new(Guard).Restore(a, compared(strings.NewReader("state stamp"))); err != ErrDiffers {
		t.Errorf("before the remedy: %v", err)
	}
	if err := new(Guard).Restore(converting{a}, compared(strings.NewReader("state stamp"))); err != nil {
		t.Errorf("after the remedy: %v", err)
	}
}

func compared(from io.Reader) *Source {
	return &Source{Reader: from, Comparable: func() bool { return true }}
}

// converting is an application that has just converted a format.
type converting struct{ *formatted }

func (converting) Snapshot() (app.Snapshot, error) { return nil, app.ErrNoSnapshot }

// pagedSource is a snapshot whose whole pages have their SHA-256 as digest.
type pagedSource struct{ *bytes.Buffer }

func (p pagedSource) SkipPage() error { p.Next(app.PageBytes); return nil }

func (p pagedSource) NextPage() *[32]byte {
	if p.Len() < app.PageBytes {
		return nil
	}
	return new(sha256.Sum256(p.Bytes()[:app.PageBytes]))
}

// The comparison loads no page that Restore has read or skipped, but notices a wrong page and a wrong rest.
func TestComparisonOfPages(t *testing.T) {
	state := append(bytes.Repeat([]byte("a"), app.PageBytes), bytes.Repeat([]byte("b"), app.PageBytes+3)...)
	for name, c := range map[string]struct {
		order []int
		rest  string
		want  error
	}{
		"equal":        {[]int{0, 1}, "bbb", nil},
		"swapped":      {[]int{1, 0}, "bbb", ErrDiffers},
		"a page lost":  {[]int{0}, "bbb", ErrDiffers},
		"another rest": {[]int{0, 1}, "bbc", ErrDiffers},
	} {
		var pages [2]app.Page
		a := &target{restore: func(from io.Reader) error {
			err := errors.Join(pages[0].Skip(from), pages[1].Read(from, new([app.PageBytes]byte)))
			_, _ = io.ReadAll(from)
			return err
		}, write: func(to io.Writer) {
			for _, i := range c.order {
				_ = pages[i].Write(to, func() ([]byte, error) { t.Errorf("%s: a page is loaded", name); return nil, errDisk })
			}
			_, _ = io.WriteString(to, c.rest)
		}}
		if err := new(Guard).Restore(a, compared(pagedSource{bytes.NewBuffer(state)})); err != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
