package appsocket

import (
	"fmt"
	"io"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/guard"
	"github.com/primebft/prime/internal/apply/recovery"
)

// jump is a place in the stream that the replica goes on from, because nobody holds what is before it any more.
type jump struct {
	at   Position                      // records follow from the one after this
	open func() (io.ReadCloser, error) // a snapshot as of it; nil if there is none
	must bool                          // whatever the process has is wrong
	err  error                         // the application cannot follow
}

// Attend gives the server the function by which the application asks for a transfer point, and one that is told of each
// process that attaches. A bare process lacks acknowledged records, and waits for a Jump. Neither function may wait.
func (s *Server) Attend(request func(), attached func(bare bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.request, s.attached = request, attached
}

// State says how the state of the process that attached last relates to the acknowledged records.
func (s *Server) State() recovery.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.lost:
		return recovery.Transferring
	case s.bare:
		return recovery.Invalid
	case s.last.Less(s.skip):
		return recovery.Ahead
	}
	return recovery.Current
}

// Distrusted reports whether the process that attached last has a state that may be of another history.
func (s *Server) Distrusted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wrong
}

// Resumes reports whether the process that attached last has stated its position, and so gets no record twice.
func (s *Server) Resumes() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.declared != nil && s.declared.Resume
}

// Way is how the application comes to state that it lacks, as the process said that attached last.
func (s *Server) Way() app.Way {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.way
}

// String is for people.
func (s *Server) String() string {
	return fmt.Sprintf("a separate process (app.kind = \"socket\" in node.toml) with state transfer %q", s.Way())
}

// Skips returns the last record that the process had before this server delivered it; zero if there is none.
func (s *Server) Skips() Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.skip
}

// Jump goes on after a record although what was before it has not been delivered. It waits for a process that can follow: one that
// has later records already, restores the snapshot, or goes its own way. Processes that cannot are refused. It returns nil without
// any if Close is called first.
func (s *Server) Jump(at Position, open func() (io.ReadCloser, error)) error {
	return s.await(&jump{at: at, open: open})
}

// Replace is Jump for a process whose state is wrong: it has to follow although it has later records.
func (s *Server) Replace(at Position, open func() (io.ReadCloser, error)) error {
	return s.await(&jump{at: at, open: open, must: true})
}

// await waits until the application has followed a jump.
func (s *Server) await(j *jump) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.jump, s.hasRole = j, false
	s.wake()
	for s.jump == j && s.wait(s.closed) {
	}
	return j.err
}

// jumped ends a jump. The caller holds the lock.
func (s *Server) jumped() {
	s.last, s.begun, s.jump, s.bare = s.jump.at, true, nil, false
	s.offered, s.wrong = Position{}, false
	s.wake()
}

// follow lets the attached process follow a jump, as far as that takes no time. It returns the jump if the process has to restore
// the snapshot. The caller holds the lock.
func (o *owner) follow() (*jump, error) {
	s := o.server
	j := s.jump
	must := j.must || s.wrong && (j.open != nil || j.at == Position{})
	if s.way == app.OwnWay && s.discarded != nil && j.at != (Position{}) && (must || s.has != j.at) {
		must = s.discarded(s.way, s.epoch, s.has.Ordinal, must)
	}
	switch {
	case !must && !s.has.Less(j.at): // it lived on while the replica was away, or while another had nothing
		if s.skip.Less(s.has) {
			s.skip = s.has
		}
		s.jumped()
		return nil, nil
	case s.has == j.at && j.at == Position{}:
		s.jumped()
		return nil, nil
	case j.at == Position{}:
		return nil, &Refused{Code: Ahead, Text: fmt.Sprintf("the application has records up to %s that this replica "+
			"cannot verify, and the cluster has no checkpoint to replace them: start the application with an empty state",
			s.has)}
	case s.way == app.OwnWay:
		if must && s.has != (Position{}) {
			s.has, s.condemned = Position{}, s.has
		}
		s.jumped()
		s.lose(o)
		return nil, nil
	case s.way == app.EnginesWay && j.open != nil:
		return j, nil
	case s.way == app.EnginesWay:
		j.err = guard.ErrNoState
		s.jumped()
		return nil, nil
	}
	return nil, &Refused{Code: Gone, At: j.at, Text: fmt.Sprintf("no replica holds the records up to %s any more, and "+
		"the application has only those up to %s and no state transfer: restore a newer state, or attach an application "+
		"with snapshots if the other replicas have them (app.LateSnapshotter adds them to a cluster)", j.at, s.has)}
}

// restore gives the process the snapshot of a jump.
func (o *owner) restore(j *jump) error {
	s := o.server
	from, err := j.open()
	if err != nil {
		return s.unable(j, err)
	}
	defer func() { _ = from.Close() }()
	start := At{j.at}.Append(nil, KindRestore)
	for range s.marks(from) {
		start = (&Piece{Mark: Done}).Append(start, KindRestoreData)
	}
	if err := o.write(start); err != nil {
		return err
	}
	buf, frame := make([]byte, MaxPiece), []byte(nil)
	for mark := Done; mark == Done; {
		n, err := io.ReadFull(from, buf)
		switch {
		case err == io.EOF, err == io.ErrUnexpectedEOF: // an error that wraps these is a truncated file
			mark = Last
		case err != nil:
			return s.unable(j, err)
		}
		p := Piece{Mark: mark, Data: buf[:n]}
		frame = p.Append(frame[:0], KindRestoreData)
		if err := o.write(frame); err != nil {
			return err
		}
	}
	var v Verdict
	select {
	case v = <-o.verdicts:
	case <-o.left:
		select {
		case v = <-o.verdicts: // it left after that
		default:
			return nil
		}
	}
	if v.Mark == Failed {
		return s.unable(j, fmt.Errorf("the application cannot restore a snapshot: %s", v.Text))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.has, s.skip, o.acts = j.at, Position{}, 0 // also if another jump has replaced this one meanwhile
	if s.jump == j {
		s.jumped()
	}
	return nil
}

// marks returns the number of empty chunks that precede a snapshot.
func (s *Server) marks(snapshot io.Reader) (sum int) {
	m, ok := snapshot.(interface{ Marks(uint32) (bool, bool) })
	if !ok {
		return 0
	}
	s.mu.Lock()
	epoch := s.epoch
	s.mu.Unlock()
	faulty, forced := m.Marks(epoch)
	if faulty {
		sum += MarkFaulty
	}
	if forced {
		sum += MarkForced
	}
	if t, ok := snapshot.(interface{ Trial() bool }); ok && t.Trial() {
		sum += MarkTrial
	}
	return sum
}

// unable gives up a jump that the application cannot follow.
func (s *Server) unable(j *jump, err error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	j.err = err
	if s.jump == j {
		s.jump = nil
		s.wake()
	}
	return err
}

// lose notes that the attached process misses records and waits for a transfer point. The caller holds the lock.
func (s *Server) lose(o *owner) {
	next := Position{Ordinal: s.last.Ordinal + 1, Index: 1}
	if rest := s.rest(); len(rest) > 0 {
		next = PositionOf(&rest[0])
	}
	o.gap = &Gap{After: s.has, Next: next}
	s.lost = true
	if s.point != nil && s.point.Requester != s.info.Replica {
		s.point = nil
	}
	s.skip = Position{}
	s.request()
	s.skipLost()
	s.wake()
}

// unknown is the result of a record that the application was not given, or whose result did not arrive.
var unknown = []byte{0}

// Unknown reports whether a result of Deliver is none, because no process has returned one.
func (s *Server) Unknown(result []byte) bool { return len(result) == 1 && &result[0] == &unknown[0] }

// skipLost passes over records that a process without the state before them cannot use, up to its own transfer point. The caller
// holds the lock.
func (s *Server) skipLost() {
	for s.lost && s.point == nil && len(s.rest()) > 0 {
		r := &s.rest()[0]
		s.acknowledge(unknown)
		if r.TransferPoint() && r.Origin == s.info.Replica {
			s.point = &Point{At: PositionOf(r), Requester: r.Origin}
		}
	}
}

// passed notes that the process has been given a record, which may be a transfer point that it has to deal with. The caller holds the
// lock.
func (s *Server) passed(r *app.Record) {
	s.has, s.epoch = PositionOf(r), r.Epoch
	if s.way == app.OwnWay && r.TransferPoint() {
		s.point = &Point{At: PositionOf(r), Requester: r.Origin}
	}
}

// taken is what the process says of the transfer point that it was told of.
func (o *owner) taken(v Verdict) error {
	s := o.server
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.point
	switch {
	case p == nil || !o.told || v.At != p.At:
		return fmt.Errorf("an answer to a transfer point at %s that was not announced", v.At)
	case v.Mark == Failed && p.Requester != s.info.Replica:
		return fmt.Errorf("it reported a failure at the transfer point of r%d, where only that replica receives state: %s",
			p.Requester, v.Text)
	case v.Mark == Failed:
		s.log.Warn("the application did not receive the state of its transfer point; waiting for another",
			"at", p.At.String(), "why", v.Text)
		s.lost = true
		s.request()
	default:
		s.lost = s.lost && p.Requester != s.info.Replica
		if p.Requester == s.info.Replica {
			s.has = p.At
		}
	}
	s.point, o.told = nil, false
	s.skipLost()
	s.wake()
	return nil
}
