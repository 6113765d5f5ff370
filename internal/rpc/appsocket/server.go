package appsocket

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/unixsock"
	"github.com/primebft/prime/internal/sys/vnet"
)

const (
	maxStrangers   = 16              // connections that have not attached yet
	attachTimeout  = 5 * time.Second // from connecting to Attach
	handoverGrace  = 2 * time.Second // for an owner that was killed to be noticed, before a second one is refused
	refusalTimeout = time.Second     // for a refusal to be taken
)

// Info is what a replica tells its application.
type Info struct {
	Replica int // 1..n
	Cluster [32]byte
	Epoch   uint32 // in which the stream began
	Replays bool   // a replica that starts again delivers everything again, from the first record on
	// Follower says that the server is a follower's, whose first call is Replace. A process may attach before that.
	Follower bool
}

// Server is the application as its replica sees it. It is made before the replica and listens once the replica has locked its
// folder.
type Server struct {
	info       Info
	log        *slog.Logger
	unattached chan struct{} // a token for each connection that has not attached
	wg         sync.WaitGroup
	closed     chan struct{}
	shut       sync.Once
	refusals   rate.Sometimes // logged
	tick       atomic.Uint32  // Attach.Tick of the process that attached last

	mu       sync.Mutex
	listener *unixsock.Listener
	changed  chan struct{}   // closed and replaced whenever a field below changes
	owner    *owner          // the process that is attached
	batch    []app.Record    // in hand; nil between two calls of Deliver
	results  [][]byte        // of the records of batch that have been acknowledged
	last     Position        // last record that was acknowledged
	count    uint64          // records acknowledged since the start
	skip     Position        // the application has the records up to here, where this replica, which has started again, is still to come
	has      Position        // the attached process has the records up to here
	epoch    uint32          // of the last of those; it may be an earlier one after a jump, and is 0 if it is unknown
	offered  Position        // last record that this server has sent to a process
	way      app.Way         // of the process that attached last, in the running epoch
	declared *Attach         // how that process introduced itself; nil if none has attached
	running  int             // application version of the running epoch
	lost     bool            // the application misses records and is given nothing before its transfer point
	point    *Point          // a transfer point that the process has to deal with before it gets what follows
	jump     *jump           // in hand: nothing is delivered before the application has followed
	begun    bool            // it has followed one
	request  func()          // asks for a transfer point
	bare     bool            // a process that lacks what was acknowledged waits for the state of a checkpoint
	attached func(bare bool) // is told of each process that attaches
	newest   int             // version of itself that the process knows that attached last
	version  int             // of the application, for the next records
	hasRole  bool            // version has been set since the last jump

	admits func(way app.Way, since int) error // checks a process that attaches; nil: all pass
	// discarded reports whether a stored state may be of another history than the cluster's; nil: none is.
	discarded func(way app.Way, epoch uint32, ordinal uint64, condemned bool) bool
	wrong     bool     // that of the process that attached last may be, so the next jump replaces it
	condemned Position // of a state that a process has to replace at a transfer point; zero if there is none

	unfinished unfinished
}

// New makes the application of one replica.
func New(info Info, log *slog.Logger) *Server {
	return &Server{info: info, log: log, unattached: make(chan struct{}, maxStrangers), closed: make(chan struct{}),
		changed: make(chan struct{}), request: func() {}, attached: func(bool) {}, running: math.MaxInt,
		refusals: rate.Sometimes{First: 3, Interval: 10 * time.Second}}
}

// where is the socket's place: app.sock in folder, or path if that is not empty, which may be relative to the folder.
func where(folder, path string) (dir, name string) {
	switch {
	case path == "":
		return folder, SocketName
	case !filepath.IsAbs(path):
		path = filepath.Join(folder, path)
	}
	dir, name = filepath.Split(path)
	return filepath.Clean(dir), name
}

// Check finds what would make Listen fail. It changes nothing.
func Check(folder, path string) error {
	dir, name := where(folder, path)
	if err := cmp.Or(unixsock.Check(dir, name), unixsock.CheckDirectory(dir, folder)); err != nil {
		return fmt.Errorf("application socket (app.socket in node.toml): %w", err)
	}
	return nil
}

// Listen opens the socket: app.sock in folder, or path if that is not empty. The caller holds the folder's lock.
func (s *Server) Listen(folder, path string) error {
	dir, name := where(folder, path)
	if err := unixsock.CheckDirectory(dir, folder); err != nil {
		return fmt.Errorf("application socket: %w", err)
	}
	l, err := unixsock.Listen(dir, name)
	if err != nil {
		return fmt.Errorf("application socket: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if chans.Closed(s.closed) { // the replica has ended meanwhile
		return l.Close()
	}
	s.listener, l.Log = l, s.log
	s.log.Info("the application runs in a separate process: waiting for it to attach", "socket", l.Path())
	s.wg.Go(func() { l.Serve("application socket", s.closed, s.admit) })
	return nil
}

// Close ends all conversations and makes Deliver return. What was not acknowledged has no results then.
func (s *Server) Close() error {
	var err error
	s.shut.Do(func() {
		s.mu.Lock()
		close(s.closed)
		l := s.listener
		s.mu.Unlock()
		if l != nil {
			err = l.Close()
		}
		s.wg.Wait()
	})
	return err
}

// Interrupt implements app.Interrupter: it is Close.
func (s *Server) Interrupt() { _ = s.Close() }

// Attached reports whether a process is attached.
func (s *Server) Attached() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.owner != nil
}

// Deliver gives a batch to the attached process, waiting for one if there is none, and returns its results. It returns nil
// if the application has not dealt with the batch: Close was called first, or a process came that is Bare.
func (s *Server) Deliver(batch []app.Record) [][]byte {
	if len(batch) == 0 {
		return [][]byte{}
	}
	s.mu.Lock()
	s.batch, s.results = batch, make([][]byte, 0, len(batch))
	s.skipKnown()
	s.skipLost()
	s.wake()
	for (len(s.results) < len(batch) || s.point != nil) && !s.bare && s.wait(s.closed) {
	}
	results, done := s.results, s.point == nil
	s.batch, s.results = nil, nil
	s.mu.Unlock()
	if len(results) < len(batch) || !done {
		return nil
	}
	return results
}

// wake tells everybody who waits that something has changed. The caller holds the lock.
func (s *Server) wake() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// wait releases the lock until something changes or end is closed; false in the latter case.
func (s *Server) wait(end <-chan struct{}) bool {
	changed := s.changed
	s.mu.Unlock()
	defer s.mu.Lock()
	select {
	case <-changed:
		return true
	case <-end:
		return false
	}
}

// admit closes a connection if too many have yet to attach.
func (s *Server) admit(sock vnet.Stream) {
	select {
	case s.unattached <- struct{}{}:
		s.wg.Go(func() { s.converse(sock) })
	default:
		_ = sock.Close()
	}
}

// converse is one connection from its beginning to its end.
func (s *Server) converse(sock vnet.Stream) {
	o := newOwner(s, sock)
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	o.wg.Go(func() { // the one place that ends a conversation from outside
		select {
		case <-s.closed:
			_ = sock.SetWriteDeadline(time.Now().Add(refusalTimeout))
			_ = sock.SetReadDeadline(time.Now())
		case <-ctx.Done():
		}
	})
	a, err := o.introduce()
	if err == nil {
		err = s.attach(o, a)
	}
	<-s.unattached
	if err == nil {
		s.log.Info("application attached", "after", o.start.String())
		err = o.run()
		s.detach(o)
		s.log.Info("application detached", "acknowledged", s.position().String(), "why", err.Error())
	}
	o.refuse(err)
	stop()
	o.wg.Wait()
	_ = sock.Close()
}

func (s *Server) position() Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// attach makes o the owner, if nobody else is and the records that it wants are there.
func (s *Server) attach(o *owner, a Attach) error {
	// The stream goes on through all epochs since the one in which it began, so records of any of them may be the last.
	earlier := a.Epoch != 0 && a.Epoch < s.info.Epoch
	if a.Cluster != [32]byte{} && a.Cluster != s.info.Cluster {
		return &Refused{Code: Foreign, Text: fmt.Sprintf(
			"the application's state is of cluster %x, epoch %d; this is cluster %x, epoch %d: attach it to its own replica",
			a.Cluster[:4], a.Epoch, s.info.Cluster[:4], s.info.Epoch)}
	} else if earlier && a.Way != app.OwnWay {
		return &Refused{Code: Foreign, Text: fmt.Sprintf("the application's state is of epoch %d, but the cluster was "+
			"reset in epoch %d: start the application with an empty state", a.Epoch, s.info.Epoch)}
	}
	grace := make(chan struct{})
	timer := time.AfterFunc(handoverGrace, func() { close(grace) })
	defer timer.Stop()
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.owner != nil && s.wait(grace) {
	}
	if chans.Closed(s.closed) {
		return &Refused{Code: Stopped, Text: "the replica is stopping"}
	}
	if s.owner != nil {
		return &Refused{Code: Busy, Text: "another process is this replica's application: stop it first"}
	}
	declared := a
	a.Way = a.wayAt(s.running)
	if s.admits != nil && int(a.Newest) >= s.running { // an older program is refused for its version
		if err := s.admits(a.Way, int(a.Since)); err != nil {
			return &Refused{Code: OtherWay, Text: err.Error()}
		}
	}
	// Reset empties the application, so the first record or a Gap must follow it.
	unused := a.Resume && a.After == Position{} || !a.Resume && s.last == Position{}
	fresh := a.Way == app.OwnWay && (earlier || a.Epoch == 0 && unused)
	if fresh {
		a.Resume, a.After = true, Position{}
	}
	before, was := s.skip, s.lost
	s.skip, o.reset, s.wrong = Position{}, fresh, false
	if a.Resume {
		if err := s.resume(o, &a); err != nil {
			s.skip, s.lost = before, was
			return err
		}
	} else {
		s.has, s.lost = s.last, false
	}
	if s.point != nil && s.point.At.Less(s.has) { // it can neither send nor receive the state there
		s.point = nil
	}
	s.way, s.newest, o.newest = a.Way, int(a.Newest), int(a.Newest)
	s.declared, s.epoch, o.extended = &declared, a.Epoch, a.Extended
	s.tick.Store(a.Tick)
	o.start, o.sent, o.queries, o.several = s.has, s.count, a.Queries, a.Several
	defer s.attached(s.bare && s.jump == nil)
	w := Welcome{Version: Version, Replica: s.info.Replica, Cluster: s.info.Cluster, Epoch: s.info.Epoch, After: s.has}
	if err := o.write(w.Append(nil)); err != nil {
		return err
	}
	s.owner = o
	s.skipLost()
	s.wake()
	return nil
}

// resume goes on after the record that an application had last. Records that it has dealt with and could not acknowledge are
// not delivered to it again; their results are unknown. The caller holds the lock.
func (s *Server) resume(o *owner, a *Attach) error {
	after := a.After
	// A process that has only lost its connection continues with what this server has sent it.
	known := !after.Less(s.last) && !s.offered.Less(after) || after == s.last
	if (!known || s.bare) && s.distrust(a.Way, a.Epoch, after) {
		return nil
	}
	if s.lost && !s.condemned.Less(after) && after != (Position{}) { // it has come back before its transfer point
		s.has = Position{}
		s.lose(o)
		return nil
	}
	if s.jump != nil { // that decides what becomes of it
		s.has = after
		if s.last.Less(after) {
			s.skip = after
		}
		return nil
	}
	if after.Less(s.last) {
		if a.Way == app.OwnWay {
			s.has = after
			s.lose(o)
			return nil
		}
		if a.Way == app.EnginesWay {
			s.has, s.bare = after, true
			return nil
		}
		return &Refused{Code: Gone, At: s.last, Text: fmt.Sprintf(
			"the application has the records up to %s, but those up to %s were acknowledged and are gone: restore a newer "+
				"copy of its state, or add snapshots to the cluster with a new application version (app.LateSnapshotter)",
			after, s.last)}
	}
	rest := s.rest()
	end := 0
	for end < len(rest) && !after.Less(PositionOf(&rest[end])) {
		end++
	}
	found := after == s.last || end > 0 && PositionOf(&rest[end-1]) == after
	if !found && (s.info.Replays || s.info.Follower && !s.begun) && end == len(rest) {
		s.has, s.skip, s.lost = after, after, false
		s.log.Info("the application is ahead of this replica's replay; delivery resumes after the application's last record",
			"application", after.String(), "replica", s.last.String())
		s.skipKnown()
		return nil
	}
	if !found {
		return &Refused{Code: Ahead, At: s.last, Text: fmt.Sprintf(
			"the application reports that it has the records up to %s, but this replica delivered none after %s: attach it "+
				"to the replica that its state came from", after, s.last)}
	}
	s.has, s.lost, s.way = after, false, a.Way
	if a.Again && !s.offered.Less(after) { // it has kept the results of one frame, which this server must have sent
		s.has, end = s.last, 0
	}
	for i := range end {
		s.acknowledge(unknown)
		if i == end-1 {
			s.passed(&rest[i])
		}
	}
	return nil
}

// distrust has the next jump replace a stored state if that may be of another history, and reports whether it may. The
// caller holds the lock.
func (s *Server) distrust(way app.Way, epoch uint32, has Position) bool {
	if way != app.EnginesWay || has == (Position{}) || s.discarded == nil || !s.discarded(way, epoch, has.Ordinal, false) {
		return false
	}
	s.has, s.skip, s.bare, s.wrong = has, Position{}, true, true
	return true
}

// skipKnown acknowledges the records in hand that the application got before this replica restarted. Their results are
// unknown. The caller holds the lock.
func (s *Server) skipKnown() {
	for len(s.rest()) > 0 && !s.skip.Less(PositionOf(&s.rest()[0])) {
		s.acknowledge(unknown)
	}
}

// current reports whether the attached process has exactly the state after the last acknowledged record. The caller
// holds the lock.
func (s *Server) current() bool {
	return s.owner != nil && s.has == s.last && !s.lost && !s.bare && s.point == nil && s.jump == nil
}

// rest is the records in hand that have not been acknowledged. The caller holds the lock.
func (s *Server) rest() []app.Record { return s.batch[len(s.results):] }

// sendable is those of them that the process may be sent: a transfer point is the last. The caller holds the lock.
func (s *Server) sendable() []app.Record {
	if s.lost || s.bare || s.point != nil || s.jump != nil {
		return nil
	}
	rest := s.rest()
	for i := range rest {
		if s.way == app.OwnWay && rest[i].TransferPoint() {
			return rest[:i+1]
		}
	}
	return rest
}

// acknowledge takes the result of the next record. The caller holds the lock.
func (s *Server) acknowledge(result []byte) {
	s.last = PositionOf(&s.rest()[0])
	s.results = append(s.results, result)
	s.count++
	s.unfinished.noteProgress(s.last)
}

func (s *Server) detach(o *owner) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.owner == o {
		if o.sent > s.count {
			s.unfinished.noteDisconnect(s.offered)
		}
		s.owner = nil
		s.wake()
	}
}
