package wal

import (
	"errors"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/storage"
)

// readsOnce is a log whose later reads fail.
type readsOnce struct {
	storage.Log
	reads int
}

func (l *readsOnce) Read(from uint64, each func(uint64, storage.Record) error) error {
	if l.reads++; l.reads > 1 {
		return syscall.EIO
	}
	return l.Log.Read(from, each)
}

// TestReadErrorKeepsTheImage checks that an I/O error in the requests that an image refers to does not select an
// earlier start, whose checkpoint may be gone.
func TestReadErrorKeepsTheImage(t *testing.T) {
	t.Parallel()
	l := newShortLog(t, 0)
	request := wire.NewEnvelope(wire.Header{Sender: 2, Epoch: 1, Incarnation: 1},
		&wire.PreorderRequest{Seq: 1, Updates: []wire.Update{{Seq: 1, Payload: make([]byte, 2000)}}})
	request.Finish(wire.Proof{Count: 1})
	in := core.Input{Message: request}
	l.core.Step(1, in, new(effect.Output))
	i, _, err := Take(newest, l.began, l.core, header, 1, nil, nil, FirstSaid)
	if err != nil {
		t.Fatal(err)
	}
	i.Ordinal, i.Back = 8, 1<<20
	var w Writer
	w.Begin(2, true)
	w.Input(1, in, false, false)
	w.Image(i)
	if err := errors.Join(l.log.Commit(w.Take()), l.log.Commit(i.Parts(pieceBytes))); err != nil {
		t.Fatal(err)
	}
	if s, _, err := Find(newest, &readsOnce{Log: l.log}, func(uint64) bool { return true }); !errors.Is(err, syscall.EIO) {
		t.Errorf("the start is after ordinal %d, with the error %v; want the I/O error", s.Ordinal, err)
	}
}
