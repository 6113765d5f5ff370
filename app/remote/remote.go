// Package remote runs an application in a separate process from its replica, connected by the application socket
// (docs/spec/application-socket.md). The replica needs app.kind = "socket".
//
// If the connection breaks before a record is acknowledged, the replica sends the record again. While [Serve] runs, it
// filters out such duplicates. An application that stores its state on disk implements app.Database or app.Resumer.
// Otherwise it must store the position of the last record with its state, and pass that as
// Options.After when it restarts. An application that stores nothing implements app.Snapshotter, and passes no
// position. If Serve returns ErrAhead, the replica cannot continue the stored state: move it aside, and call Serve with
// an empty one, as examples/app-socket does. An app.Querier also receives clients' queries.
//
// If a call of the application blocks for a second while a snapshot is being sent, it may be waiting for the snapshot's
// Release. The rest of that snapshot is then buffered in a file in [os.TempDir].
package remote

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/database"
	"github.com/primebft/prime/internal/apply/guard"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/defaultlog"
	"github.com/primebft/prime/internal/sys/unixsock"
	"github.com/primebft/prime/internal/sys/vnet"
)

// Reasons for Serve to end, besides its context. They are wrapped in errors that say more.
var (
	ErrBusy    = errors.New("another process is attached as the application")
	ErrGone    = errors.New("records were missed")
	ErrAhead   = errors.New("the state contains records that the replica never delivered")
	ErrForeign = errors.New("the state is of another cluster or epoch")
	ErrRefused = errors.New("the replica refused the application")
	ErrStopped = errors.New("the replica stopped")
	ErrResults = errors.New("the application returned wrong results")
	ErrVersion = errors.New("the application does not support the cluster's application version")
	ErrState   = errors.New("the application cannot save or restore its state")
)

// Position names a record: the Index-th of Ordinal, both from 1. The zero Position is before every record.
type Position = app.Position

// Options say what state the application has.
type Options struct {
	// After is the last record that the state has. The zero Position, for a new state, demands the whole stream. An
	// app.Snapshotter gets the newest snapshot in place of records that were acknowledged before: it need not keep
	// anything.
	After Position
	// AnyPosition takes what the replica still has instead, whatever After says: the application misses what another process
	// acknowledged before. Record by record the application then sees from where it has the stream.
	AnyPosition bool
	// Cluster is the id of the cluster that the state is of. If it is not zero, other clusters are refused.
	Cluster [32]byte
	// Epoch is the epoch of the last record that the state has, if it is not 0. A state from before the cluster began
	// anew is refused.
	Epoch uint32
	// Transfer asks for a transfer point whenever it has a value, if the application is an app.Transferrer; see there. May be nil.
	Transfer <-chan struct{}
	// Log gets a line when the application is attached or cut off, blocks during a snapshot, or has its database cleared;
	// nil: warnings and errors go to slog.Default().
	Log *slog.Logger
}

// Pauses between attempts to connect.
const (
	firstPause = 20 * time.Millisecond
	lastPause  = time.Second
)

// resultTimeout is how long results that are ready may take to be sent when the context has ended.
const resultTimeout = 5 * time.Second

// Serve attaches a to the replica whose application socket is at the given path and gives it the ordered stream, until ctx
// ends, the replica stops or refuses, or the application's results are wrong: it always returns an error. It waits for a
// replica that does not run yet, and connects again when the connection breaks.
func Serve(ctx context.Context, socket string, a app.Application, o Options) error {
	if _, ok := a.(app.CallerQuerier); ok {
		return errors.New("cannot serve an application with QueryFrom: the socket does not carry the caller's key; " +
			"embed the application with service.Main or prime.Open, or implement only Query")
	}
	o.Log = defaultlog.Or(o.Log)
	s := &session{app: a, options: o, last: o.After, guard: new(guard.Guard), use: guard.NewUse(a)}
	defer s.use.End()
	dir, name := filepath.Split(socket)
	dir = filepath.Clean(dir)
	var err error
	if s.options.Epoch, s.last, err = s.lastRecord(); err != nil {
		return err
	}
	if err := s.openDatabase(dir); err != nil {
		return err
	}
	s.noteState()
	for pause := firstPause; ; {
		before := s.frames
		err := s.rebuild(s.connect(ctx, dir, name))
		if s.frames > before {
			pause = firstPause
		}
		var lost *lostError
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.As(err, &lost):
			o.Log.Warn("lost the connection to the replica; reconnecting", "after", s.last.String(), "why", lost.cause)
		case !errors.Is(err, unixsock.ErrNotRunning):
			return err
		}
		if chans.Sleep(ctx, pause) != nil {
			return context.Cause(ctx)
		}
		pause = min(2*pause, lastPause)
	}
}

// lostError is the end of a connection without a reason: another is tried.
type lostError struct{ cause error }

func (l *lostError) Error() string { return "lost the connection to the replica: " + l.cause.Error() }

// session is what outlives a connection.
type session struct {
	app      app.Application
	options  Options
	attached bool               // once at least: positions are our own from then on
	anywhere bool               // the next record may be any: see Options.AnyPosition
	last     appsocket.Position // last record that the application has dealt with
	panicked bool               // at a query, and that was logged
	blank    bool               // its state is unusable: part of a snapshot, a failed transfer, or discarded
	failures bool               // this connection reports failed queries
	forgot   bool               // it was asked for a result that it has not kept
	kept     []kept             // results that may have to be sent again: those of the last frame
	frames   uint64             // frames of records dealt with

	guard *guard.Guard
	use   *guard.Use
	db    *database.Store // nil unless the application is an app.Database
	epoch uint32          // of the last record in db, at least

	records []app.Record
	results [][]byte
	out     []byte
}

type kept struct {
	at     appsocket.Position
	result []byte
}

// converse is one connection. With extended, its Attach has the parts that release 1.9 refuses.
func (s *session) converse(ctx context.Context, sock vnet.Stream, extended bool) error {
	defer func() { _ = sock.Close() }()
	ended := make(chan struct{})
	defer close(ended)
	stop := context.AfterFunc(ctx, func() {
		_ = sock.SetReadDeadline(time.Now())
		_ = sock.SetWriteDeadline(time.Now().Add(resultTimeout))
	})
	defer stop()
	w := &wire{sock: sock, frames: frame.NewReader(bufio.NewReaderSize(sock, 64<<10), appsocket.MaxFrame),
		rules: feature.Unrecorded}
	defer w.enough()
	a := s.attach()
	s.failures = a.Queries && extended
	a.Several, a.Fails, a.Extended, a.Tick = a.Queries, s.failures, extended, tickMillis(s.app)
	if err := w.write(a.Append(nil)); err != nil {
		return err
	}
	var failed *lostError // of a write; what the replica said before it hung up is looked at first
	for welcomed := false; ; {
		kind, body, err := w.frames.Next()
		if err == nil && welcomed {
			if err := s.prepareState(kind); err != nil {
				return err
			}
		}
		switch {
		case err != nil && failed == nil:
			return &lostError{err}
		case err == nil && kind == appsocket.KindRefused:
			if r, _ := appsocket.ParseRefused(body); extended && !welcomed && r != nil && r.Code == appsocket.Protocol {
				return errOlderReplica
			}
			return refused(body)
		case failed != nil:
			return failed
		case kind == appsocket.KindWelcome && !welcomed:
			welcomed = true
			err = s.welcome(w, body)
			s.ask(w, ended) // a request on a refused connection would be lost
		case kind == appsocket.KindRecords && welcomed:
			if err = s.deliver(w, body); s.forgot {
				return err
			}
		case welcomed:
			err = s.event(w, kind, body)
		default:
			err = fmt.Errorf("%w: it sent a frame of kind %d", ErrRefused, kind)
		}
		if err != nil && !errors.As(err, &failed) {
			return err
		}
	}
}

// attach is how the application introduces itself.
func (s *session) attach() appsocket.Attach {
	// What was dealt with and not acknowledged is asked for again, because its results have to be sent again.
	a := appsocket.Attach{Version: appsocket.Version, Cluster: s.options.Cluster, Epoch: s.options.Epoch, After: s.last,
		Resume: s.attached || !s.options.AnyPosition, Again: s.attached && !s.forgot, Way: app.WayOf(s.app)}
	a.Epoch = max(a.Epoch, s.epoch) // of the last record
	if s.blank {
		a.After = Position{}
	}
	_, a.Queries = s.app.(app.Querier)
	if v, ok := s.app.(app.Versioned); ok {
		a.Newest = uint32(v.NewestVersion())
	}
	if l, ok := s.app.(app.LateSnapshotter); ok && a.Way == app.EnginesWay {
		a.Since = uint32(max(l.SnapshotsSince(), 0))
	}
	return a
}

func refused(body []byte) error {
	r, err := appsocket.ParseRefused(body)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	reasons := map[appsocket.Code]error{appsocket.Busy: ErrBusy, appsocket.Gone: ErrGone, appsocket.Ahead: ErrAhead,
		appsocket.Foreign: ErrForeign, appsocket.Stopped: ErrStopped,
		appsocket.Older: ErrVersion, appsocket.OtherWay: ErrState}
	if reason, ok := reasons[r.Code]; ok {
		return fmt.Errorf("%w: %s", reason, r.Text)
	}
	return fmt.Errorf("%w: %s", ErrRefused, r.Text)
}

// ask passes on that the application asks for transfer points, until the connection ends.
func (s *session) ask(w *wire, ended <-chan struct{}) {
	if s.options.Transfer == nil {
		return
	}
	go func() {
		for {
			select {
			case _, ok := <-s.options.Transfer:
				if !ok || w.write(appsocket.AppendEmpty(nil, appsocket.KindTransfer)) != nil {
					return
				}
			case <-ended:
				return
			}
		}
	}()
}

func (s *session) welcome(conn *wire, body []byte) error {
	w, err := appsocket.ParseWelcome(body)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrRefused, err)
	case w.Version != appsocket.Version:
		return fmt.Errorf("%w: it speaks version %d of the application socket, this program version %d: use the same release",
			ErrRefused, w.Version, appsocket.Version)
	case s.attached && s.last.Less(w.After):
		return fmt.Errorf("%w: this application has the records up to %s and another process acknowledged those up to %s",
			ErrGone, s.last, w.After)
	case !s.attached:
		s.last = w.After
		// From now on only this cluster's stream continues the state.
		s.options.Cluster, s.options.Epoch = w.Cluster, max(w.Epoch, s.options.Epoch)
		s.attached, s.anywhere = true, s.options.AnyPosition
	}
	if s.db != nil {
		s.db.Attach(w.Cluster, w.Epoch)
		s.db.Follower, s.options.Epoch = w.Replica == 0, w.Epoch
	}
	conn.replica = w.Replica
	s.options.Log.Info("attached to the replica", "replica", w.Replica, "after", w.After.String())
	return nil
}

// deliver gives the application what it has not seen of a frame, and sends the results of all.
func (s *session) deliver(w *wire, body []byte) error {
	defer w.writing.watch()()
	records, err := appsocket.ParseRecords(body, s.records)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	for i := range records {
		records[i].Rules = w.rules
	}
	s.records = records
	s.results = s.results[:0]
	defer func() { clear(s.results) }() // or it would retain the application's memory
	fresh := records
	for len(fresh) > 0 && !s.last.Less(appsocket.PositionOf(&fresh[0])) {
		at := appsocket.PositionOf(&fresh[0])
		result, ok := s.recall(at)
		if !ok { // the protocol has no unknown result: attach again, so that the replica skips the record
			s.forgot = true
			return &lostError{fmt.Errorf("the result of %s is no longer held", at)}
		}
		s.results = append(s.results, result)
		fresh = fresh[1:]
	}
	s.forgot = false
	if len(fresh) > 0 {
		if at := appsocket.PositionOf(&fresh[0]); !s.next(at) && !s.anywhere {
			return fmt.Errorf("%w: %s came after %s", ErrGone, at, s.last)
		}
		s.anywhere, s.kept = false, nil // s.results has those that are still needed
		results, err := s.apply(w, fresh)
		if err != nil {
			return err
		}
		if len(results) != len(fresh) {
			return fmt.Errorf("%w: %d results for %d records; there must be one for each", ErrResults, len(results), len(fresh))
		}
		s.results = append(s.results, results...)
		s.last = appsocket.PositionOf(&fresh[len(fresh)-1])
	}
	s.keep(records)
	s.frames++
	if _, _, err := s.lastRecord(); err != nil { // the replica may discard the records that are acknowledged
		return err
	}
	return s.send(w, records)
}

// next reports whether the record at this position can be the one after the last. How many records the last ordinal has is not
// remembered: the replica's own order is checked within a frame, and the application can check Record.Total.
func (s *session) next(at appsocket.Position) bool {
	return at == (appsocket.Position{Ordinal: s.last.Ordinal, Index: s.last.Index + 1}) && s.last.Ordinal > 0 ||
		at == (appsocket.Position{Ordinal: s.last.Ordinal + 1, Index: 1})
}

// recall is the result of a record that the application has dealt with; false if it was not in the last frame.
func (s *session) recall(at appsocket.Position) ([]byte, bool) {
	for i := range s.kept {
		if s.kept[i].at == at {
			return s.kept[i].result, true
		}
	}
	return nil, false
}

// keep copies the results of a frame, in case they do not arrive. A result that is too large is replaced with the
// shortest one that the replica discards.
func (s *session) keep(records []app.Record) {
	size := 0
	for _, r := range s.results {
		if len(r) <= appsocket.MaxResult {
			size += len(r)
		}
	}
	arena := make([]byte, 0, size) // new, because recalled results are in the old one
	keep := make([]kept, len(records))
	for i, r := range s.results {
		keep[i] = kept{appsocket.PositionOf(&records[i]), reply.TooLarge()}
		if from := len(arena); len(r) <= appsocket.MaxResult {
			arena = append(arena, r...)
			keep[i].result = arena[from:len(arena):len(arena)]
		}
	}
	s.kept = keep
}

// send sends the kept results, in as many frames as they need.
func (s *session) send(w *wire, records []app.Record) error {
	for i := 0; i < len(records); {
		r := appsocket.Results{First: appsocket.PositionOf(&records[i])}
		for size := 0; i < len(records) && (size == 0 || size+len(s.kept[i].result) < appsocket.MaxFrame/2); i++ {
			r.Results = append(r.Results, s.kept[i].result)
			size += 4 + len(s.kept[i].result)
		}
		s.out = r.Append(s.out[:0])
		if err := w.write(s.out); err != nil {
			return err
		}
	}
	return nil
}
