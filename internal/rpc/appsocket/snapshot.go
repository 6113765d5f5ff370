package appsocket

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/primebft/prime/app"
)

// errDetached ends a snapshot whose process has left.
var errDetached = fmt.Errorf("%w: the application has detached", app.ErrNoSnapshot)

// snapshot is one that the attached process holds. It is read piece by piece, each asked for when the one before has been written:
// however slow that is, the results that the process sends in between never wait for it.
type snapshot struct {
	owner  *owner
	at     Position
	pieces chan Piece
	asked  bool // for a piece that has not come; under the server's lock
}

// Snapshot implements app.Snapshotter: the state of the process after the last record that it has acknowledged. It is app.ErrNoSnapshot
// without a process, with one that is ahead of its replica, and while it still writes the one before:
// a process whose snapshots take longer than the time between two
// checkpoints would otherwise never end one.
func (s *Server) Snapshot() (app.Snapshot, error) {
	s.mu.Lock()
	o := s.owner
	if o == nil || s.way != app.EnginesWay {
		s.mu.Unlock()
		return nil, app.ErrNoSnapshot
	}
	if !s.current() {
		defer s.mu.Unlock()
		return nil, fmt.Errorf("%w: the application has the state after %s, not after %s", app.ErrNoSnapshot, s.has, s.last)
	}
	if before := o.snapshot; before != nil {
		s.mu.Unlock()
		return nil, fmt.Errorf("%w: the application is still writing the snapshot of %s", app.ErrNoSnapshot, before.at)
	}
	var role []byte
	if s.hasRole { // the format may depend on the version
		var err error
		if role, err = o.act(nil, &app.Record{Ordinal: s.last.Ordinal + 1}); err != nil {
			s.mu.Unlock()
			return nil, fmt.Errorf("%w: %w", app.ErrNoSnapshot, err)
		}
	}
	sn := &snapshot{owner: o, at: s.last, pieces: make(chan Piece, 1)}
	o.snapshot = sn
	frame := At{s.last}.Append(role, KindSnapshot)
	s.mu.Unlock()
	if err := o.write(frame); err != nil {
		return nil, app.ErrNoSnapshot
	}
	return sn, nil
}

// WriteTo implements app.Snapshot.
func (sn *snapshot) WriteTo(w io.Writer) (written int64, err error) {
	o := sn.owner
	for {
		o.server.mu.Lock()
		sn.asked = true
		o.server.mu.Unlock()
		if err := o.write(AppendEmpty(nil, KindMore)); err != nil {
			return written, fmt.Errorf("%w: %w", errDetached, err)
		}
		select {
		case p := <-sn.pieces:
			if p.Mark == Failed {
				return written, fmt.Errorf("the application cannot write the snapshot: %s", p.Data)
			}
			n, err := w.Write(p.Data)
			written += int64(n)
			if err != nil || p.Mark == Last {
				return written, err
			}
		case <-o.left:
			return written, errDetached
		}
	}
}

// Release implements app.Snapshot.
func (sn *snapshot) Release() {
	s := sn.owner.server
	s.mu.Lock()
	enough := sn.owner.snapshot == sn
	if enough {
		sn.owner.snapshot = nil
	}
	s.mu.Unlock()
	if enough {
		_ = sn.owner.write(AppendEmpty(nil, KindEnough))
	}
}

// piece is a part of the snapshot in hand.
func (o *owner) piece(p Piece) error {
	s := o.server
	s.mu.Lock()
	defer s.mu.Unlock()
	sn := o.snapshot
	if sn == nil || !sn.asked {
		return errors.New("a piece of a snapshot that was not requested")
	}
	sn.asked = false
	if p.Mark != Done {
		o.snapshot = nil
	}
	p.Data = bytes.Clone(p.Data)
	sn.pieces <- p // has room: one was asked for
	return nil
}
