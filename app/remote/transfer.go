package remote

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/database"
	"github.com/primebft/prime/internal/apply/guard"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
)

// wire is one connection. Results, and pieces of a snapshot, are written by different goroutines.
type wire struct {
	sock    vnet.Stream
	frames  *frame.Reader
	mu      sync.Mutex
	replica int
	rules   int      // app.Record.Rules of the next records
	writing *writing // the snapshot that is being written; nil if none is
	applied bool     // a database has received records or a snapshot on this connection
}

func (w *wire) write(frame []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, err := w.sock.Write(frame); err != nil {
		return &lostError{err}
	}
	return nil
}

// event handles a frame that is about more than records.
func (s *session) event(w *wire, kind byte, body []byte) error {
	defer w.writing.watch()()
	switch kind {
	case appsocket.KindMore:
		w.writing.next()
		return nil
	case appsocket.KindEnough:
		w.enough()
		return nil
	case appsocket.KindRules:
		return w.setRules(body)
	case appsocket.KindRole:
		return s.act(body)
	case appsocket.KindQuery, appsocket.KindQueries:
		return s.answer(w, kind, body)
	}
	switch a := s.app.(type) {
	case app.Snapshotter:
		switch kind {
		case appsocket.KindSnapshot:
			w.enough()
			if err := s.checkDatabase(w); err != nil {
				return err
			}
			w.writing = newWriting(w, a, s.guard, s.options.Log)
			return nil
		case appsocket.KindRestore:
			return s.restore(w, a, body)
		}
	case app.Transferrer:
		if app.WayOf(s.app) == app.OwnWay {
			return s.own(w, a, kind, body)
		}
	}
	return fmt.Errorf("%w: it sent a frame of kind %d", ErrRefused, kind)
}

// own tells an application that takes over state in its own way what happened to the stream.
func (s *session) own(w *wire, a app.Transferrer, kind byte, body []byte) error {
	switch kind {
	case appsocket.KindReset:
		r, err := appsocket.ParseReset(body)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrRefused, err)
		}
		s.use.Reset(a, r.Epoch)
		s.last, s.blank = app.Position{}, false
		return nil
	case appsocket.KindGap:
		g, err := appsocket.ParseGap(body)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrRefused, err)
		}
		s.blank = s.blank || g.After == Position{} && s.last != Position{} // a restarted replica must not resume it
		a.Gap(g.After, g.Next)
		return nil
	case appsocket.KindTransferPoint:
		p, err := appsocket.ParsePoint(body)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrRefused, err)
		}
		return s.point(w, a, p)
	}
	return fmt.Errorf("%w: it sent a frame of kind %d", ErrRefused, kind)
}

// point lets the application deal with a transfer point.
func (s *session) point(w *wire, a app.Transferrer, p appsocket.Point) error {
	v := appsocket.Verdict{At: p.At}
	err := a.TransferPoint(p.At, p.Requester)
	switch {
	case err != nil && p.Requester != w.replica:
		return fmt.Errorf("%w: transfer point of r%d at %s: %w", ErrState, p.Requester, p.At, err)
	case err != nil:
		v.Mark, v.Text, s.blank = appsocket.Failed, err.Error(), true
	case p.Requester == w.replica:
		s.last, s.blank = p.At, false
		if _, _, err := s.lastRecord(); err != nil {
			return err
		}
	}
	return w.write(v.Append(nil, appsocket.KindTaken))
}

// restore gives the application a snapshot.
func (s *session) restore(w *wire, a app.Snapshotter, body []byte) error {
	at, err := appsocket.ParseAt(body)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	w.enough()
	s.blank = true // until it is complete
	from := &pieces{frames: w.frames}
	undone, err := s.loadOrTry(w, a, at.At, from)
	if from.broken != nil || errors.Is(err, database.ErrPositionLost) {
		return cmp.Or(from.broken, err)
	}
	v := appsocket.Verdict{At: at.At}
	if err != nil {
		v.Mark, v.Text = appsocket.Failed, err.Error()
		return errors.Join(fmt.Errorf("%w: snapshot as of %s: %w", ErrState, at.At, err), w.write(v.Append(nil, appsocket.KindRestored)))
	}
	s.blank, s.last = false, at.At
	err = w.write(v.Append(nil, appsocket.KindRestored))
	if undone {
		return s.endTrial(w)
	}
	return err
}

// pieces reads a snapshot off the connection.
type pieces struct {
	frames *frame.Reader
	rest   []byte
	last   bool
	count  int   // of the pieces so far
	marks  int   // the number of empty pieces at the start; see appsocket.MarkFaulty
	broken error // the connection is, or the replica broke a rule
}

// Read implements io.Reader.
func (p *pieces) Read(b []byte) (int, error) {
	for len(p.rest) == 0 {
		switch {
		case p.broken != nil:
			return 0, p.broken
		case p.last:
			return 0, io.EOF
		}
		kind, body, err := p.frames.Next()
		if err != nil {
			p.broken = &lostError{err}
			continue
		}
		if kind == appsocket.KindRefused {
			p.broken = refused(body)
			continue
		}
		piece, err := appsocket.ParsePiece(body)
		if err != nil || kind != appsocket.KindRestoreData || piece.Mark == appsocket.Failed {
			p.broken = fmt.Errorf("%w: it sent a frame of kind %d in the middle of a snapshot", ErrRefused, kind)
			continue
		}
		p.rest, p.last, p.count = piece.Data, piece.Mark == appsocket.Last, p.count+1
		if p.count == p.marks+1 && len(p.rest) == 0 && !p.last {
			p.marks++
		}
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}

// writing is a snapshot that is being written, piece by piece, as the replica asks for them.
type writing struct {
	wire  *wire
	more  chan struct{} // has a token when a piece was asked for
	end   chan struct{} // closed when no more is wanted
	ended chan struct{} // closed when the snapshot is released
	buf   []byte
	log   *slog.Logger

	yielded chan struct{} // has a token when a call of the application may be waiting for the snapshot; see watch
	spool   vfs.File      // has the pieces since then; nil before
}

// errEnough ends a snapshot that is not wanted any more.
var errEnough = errors.New("the replica canceled the snapshot")

// newWriting takes hold of the state.
func newWriting(w *wire, a app.Snapshotter, g *guard.Guard, log *slog.Logger) *writing {
	t := &writing{wire: w, more: make(chan struct{}, 1), end: make(chan struct{}), ended: make(chan struct{}),
		buf: make([]byte, 0, appsocket.MaxPiece), yielded: make(chan struct{}, 1), log: log}
	var snapshot app.Snapshot
	err := recovered(func() (err error) { snapshot, err = g.Snapshot(a.Snapshot); return err })
	go func() {
		defer close(t.ended)
		if err == nil {
			err = recovered(func() error { _, err := snapshot.WriteTo(t); return err })
			snapshot.Release()
		}
		if t.spool != nil {
			defer t.spool.Close()
			if err == nil {
				err = t.sendSpool()
			}
		}
		if err == nil {
			_ = t.send(appsocket.Last, t.buf)
		} else if !errors.Is(err, errEnough) {
			_ = t.send(appsocket.Failed, fmt.Append(nil, err))
		}
	}()
	return t
}

// Write implements io.Writer.
func (t *writing) Write(b []byte) (int, error) {
	for n := 0; n < len(b); {
		room := min(len(b)-n, cap(t.buf)-len(t.buf))
		t.buf = append(t.buf, b[n:n+room]...)
		n += room
		if len(t.buf) == cap(t.buf) {
			if err := t.pass(t.buf); err != nil {
				return n, err
			}
			t.buf = t.buf[:0]
		}
	}
	return len(b), nil
}

// send sends a piece once it was asked for.
func (t *writing) send(mark appsocket.Mark, data []byte) error {
	select {
	case <-t.more:
		return t.sendNow(mark, data)
	case <-t.end:
		return errEnough
	}
}

func (t *writing) sendNow(mark appsocket.Mark, data []byte) error {
	p := appsocket.Piece{Mark: mark, Data: data}
	if err := t.wire.write(p.Append(nil, appsocket.KindData)); err != nil {
		return errEnough
	}
	return nil
}

// next notes that a piece was asked for.
func (t *writing) next() {
	if t == nil {
		return
	}
	chans.Wake(t.more)
}

// enough ends the snapshot that is being written, if there is one.
func (w *wire) enough() {
	if t := w.writing; t != nil {
		close(t.end)
		<-t.ended
		w.writing = nil
	}
}

// recovered calls f, and returns its panic as an error.
func recovered(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the application panicked: %v", p)
		}
	}()
	return f()
}
