package overload_test

import (
	"encoding/binary"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/transport"
)

// blockState has one counter in each block of 256 KiB. An update changes one block.
type blockState struct {
	restore   time.Duration
	execute   time.Duration // for each update
	stopping  atomic.Bool   // the remaining updates take no time
	restores  atomic.Int32
	forgetful bool // its first Restore leaves a wrong state
	writes    string
	position  uint64 // bytes of all updates
	counters  []uint64
	pages     []*app.Page
}

func newBlockState(mib int, writes string, restore time.Duration) *blockState {
	return &blockState{restore: restore, writes: writes, counters: make([]uint64, 4*mib),
		pages: make([]*app.Page, 4*mib)}
}

func (s *blockState) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		if !s.stopping.Load() {
			vtime.Elapse(s.execute)
		}
		s.position += uint64(len(r.Payload))
		at := s.position * 0x9e3779b97f4a7c15 >> 32
		switch s.writes {
		case "hot":
			at %= 4
		case "log":
			at = s.position / app.PageBytes
		}
		at %= uint64(len(s.counters))
		s.counters[at], s.pages[at] = s.position, nil
		return nil
	}).Deliver(batch)
}

func (s *blockState) Snapshot() (app.Snapshot, error) {
	for i := range s.pages {
		if s.pages[i] == nil {
			s.pages[i] = new(app.Page)
		}
	}
	return &blockState{counters: slices.Clone(s.counters), pages: slices.Clone(s.pages)}, nil
}

func (s *blockState) Release() {}

func (s *blockState) WriteTo(to io.Writer) (n int64, err error) {
	b := make([]byte, app.PageBytes)
	for i, page := range s.pages {
		binary.LittleEndian.PutUint64(b, s.counters[i])
		binary.LittleEndian.PutUint64(b[8:], uint64(i+1))
		if err := page.Write(to, func() ([]byte, error) { return b, nil }); err != nil {
			return n, err
		}
		n += app.PageBytes
	}
	return n, nil
}

func (s *blockState) Restore(from io.Reader) error {
	s.restores.Add(1)
	vtime.Elapse(s.restore)
	b := make([]byte, app.PageBytes)
	for i := range s.counters {
		if _, err := io.ReadFull(from, b); err != nil {
			return err
		}
		s.counters[i], s.pages[i] = binary.LittleEndian.Uint64(b), nil
	}
	if s.position = slices.Max(s.counters); s.forgetful && s.restores.Load() == 1 {
		s.position++
	}
	return nil
}

// blockDatabase is a blockState as an app.Database.
type blockDatabase struct {
	*blockState
	stored []byte
}

func (d *blockDatabase) Position() ([]byte, error) { return d.stored, nil }
func (d *blockDatabase) Clear() error              { return nil } // Restore overwrites everything

func (d *blockDatabase) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	d.stored = position
	return d.Deliver(batch), nil
}

// badSender drops, damages or delays the blocks that a replica sends.
type badSender struct {
	transport.Transport
	how string
}

func (s badSender) Send(to int, f transport.Frame) {
	if f.Class == transport.Bulk && len(f.Bytes) > 100_000 {
		switch s.how {
		case "silent":
			return
		case "wrong":
			f.Bytes[len(f.Bytes)-1]++
		case "slow":
			time.AfterFunc(8*time.Second, func() { s.Transport.Send(to, f) })
			return
		}
	}
	s.Transport.Send(to, f)
}
