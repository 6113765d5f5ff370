package reader

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/defaultlog"
	"github.com/primebft/prime/internal/sys/errkind"
)

// Why a reader ends.
var (
	// ErrClosed says that it has been closed.
	ErrClosed = errkind.Closed.New("the reader is closed")
	// ErrNotReader says that f+1 replicas do not let its key read.
	ErrNotReader = errkind.NotReader.New("the key may not read")
	// ErrGivenUp says that the cluster has given up something that the reader has.
	ErrGivenUp = errkind.GivenUp.New("the cluster has rolled back updates that the follower has applied")
)

const rollbackRemedy = "tell an operator, and start a new follower with an empty application to accept the loss"

// ErrBehind accompanies the context's error if a barrier waited for the application, and not for a quorum.
var ErrBehind = errors.New("a quorum has responded, but the local state has not caught up")

// Options are what a Session is made with.
type Options struct {
	Cluster config.Cluster
	Key     crypto.Signer
	Wants   follower.Wants
	// Applied is the last ordinal that the application has. The owner calls Step when that has risen.
	Applied  func() uint64
	Store    *snapshot.Store      // for checkpoints that are fetched; nil: none is
	OnChange func(config.Cluster) // is told each later configuration; may be nil
	Member   *Member              // nil: the reader is no replica
	Log      *slog.Logger         // nil: none

	ClusterFile string            // receives each later configuration; may be empty
	Book        *addressbook.Book // the reader's own addresses; may be nil
	SkipEpochs  bool              // OnChange gets only the epochs that the reader enters

	cache    bool     // the checkpoints in Store may be removed to make space for another one
	recheck  bool     // a barrier follows each new connection, to notice a rollback without a read
	expected Position // see follower.State.Expect; ordinal 0: none
	// keeps reports whether the transfer of a checkpoint continues in the next epoch; nil: it does.
	keeps func(follower.Checkpoint) bool
}

// Member is a reader that is a replica of the cluster. It has a Session for each of its epochs.
type Member struct {
	ID    group.ID
	Mark  func() (uint64, bool) // nil if the session takes no barriers
	Asker *operator.Asker
}

// Session is a reader's connections to the replicas, from epoch to epoch, and the machine that hears them.
type Session struct {
	o       Options
	clock   *clock.Real
	life    context.Context
	end     context.CancelCauseFunc
	running sync.WaitGroup
	none    *snapshot.Store // has no checkpoint
	news    chan struct{}   // has a token when there may be records or a checkpoint for the owner
	moved   chan struct{}   // has a token when a connection has failed

	received atomic.Uint64        // see Status.Received
	notifier *succession.Notifier // calls OnChange
	pool     operator.Pool        // the peers' connections

	mu       sync.Mutex
	state    *follower.State
	epoch    *epoch
	versions map[uint32]int // of the application, by epoch
	waiting  []waiting      // by ticket
	timer    *time.Timer
	armed    clock.Instant

	searchErr error // of the last search for a later epoch
	rollbacks int   // changes of the epoch that may have discarded ordinals
}

// waiting is the reads that have one ticket.
type waiting struct {
	ticket follower.Ticket
	passed chan struct{}
}

// Open begins to connect, and returns at once.
func Open(o Options) (*Session, error) { return newSession(o, make(chan struct{}, 1)) }

func newSession(o Options, news chan struct{}) (*Session, error) {
	g, err := o.Cluster.Group()
	if err == nil {
		err = o.Cluster.Validate()
	}
	if err != nil {
		return nil, err
	}
	if !feature.Readers.In(o.Cluster.Rules) && o.Member != nil {
		return nil, fmt.Errorf("rules %d do not support reads: change to rules=%d", o.Cluster.Rules, config.NewestRules)
	}
	o.Log = defaultlog.Or(o.Log)
	if reconfig.IsTranslation(&o.Cluster) {
		o.Log.Warn("the configuration was saved by an older client; fetching the original; if that does not complete, "+
			"restart with the "+config.ClusterFile+" of the running cluster", "epoch", o.Cluster.Epoch)
	}
	s := &Session{o: o, clock: clock.NewReal(), state: follower.New(g, o.Wants), versions: map[uint32]int{},
		news: news, moved: make(chan struct{}, 1), armed: clock.Never}
	if s.none, err = snapshot.Open(snapshot.Options{Dir: "none", Disk: snapshot.NewMemory(0)}); err != nil {
		return nil, err
	}
	s.life, s.end = context.WithCancelCause(addressbook.With(context.Background(), o.Book))
	search := succession.Search{Dialer: operator.Dialer{Key: o.Key}, Anchor: o.Cluster, Book: o.Book}
	s.notifier = succession.NewNotifier(search, o.OnChange, o.SkipEpochs, o.Log)
	s.timer = time.AfterFunc(time.Hour, s.Step)
	s.mu.Lock()
	defer s.mu.Unlock()
	if o.expected.Ordinal != 0 {
		s.state.Expect(o.expected.Ordinal, o.expected.Digest)
	}
	s.enter(o.Cluster, follower.Checkpoint{})
	if o.Member == nil {
		s.running.Go(s.followEpochs)
	}
	return s, nil
}

// Close ends the session, and waits for its goroutines.
func (s *Session) Close() {
	s.end(ErrClosed)
	s.running.Wait()
	s.timer.Stop()
	s.notifier.Close(time.Now().Add(succession.CloseTimeout))
}

// Done is closed when the session has ended; Err says why.
func (s *Session) Done() <-chan struct{} { return s.life.Done() }

// Err is why the session has ended; nil while it has not.
func (s *Session) Err() error { return context.Cause(s.life) }

// Barrier returns when the application has everything that any correct replica had executed when it was called.
func (s *Session) Barrier(ctx context.Context) error {
	s.mu.Lock()
	ticket, question := s.state.Join(), s.state.LastQuestion()
	var passed chan struct{}
	if n := len(s.waiting); n > 0 && s.waiting[n-1].ticket == ticket { // the machine knows of these reads
		passed = s.waiting[n-1].passed
	} else {
		passed = make(chan struct{})
		s.waiting = append(s.waiting, waiting{ticket, passed})
		s.step()
	}
	s.mu.Unlock()
	select {
	case <-passed:
		return nil
	case <-s.life.Done():
		return s.Err()
	case <-ctx.Done():
	}
	s.mu.Lock()
	behind := s.state.QuorumAnswered(question)
	s.mu.Unlock()
	if behind {
		return fmt.Errorf("%s: %w: %w", s.standing(), ErrBehind, ctx.Err())
	}
	return fmt.Errorf("%s: %w", s.standing(), ctx.Err())
}

// Step does what is due.
func (s *Session) Step() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.step()
}

// step lets reads go on, and sends the machine's questions. The caller holds the lock.
func (s *Session) step() {
	if s.life.Err() != nil {
		return
	}
	now := s.clock.Now()
	for again := true; again; {
		passed := s.state.Passed(s.o.Applied())
		for len(s.waiting) > 0 && s.waiting[0].ticket <= passed {
			close(s.waiting[0].passed)
			s.waiting = s.waiting[1:]
		}
		questions, due := s.state.Advance(now)
		if again = s.ask(now, questions); due < s.armed || s.armed <= now {
			if s.armed = due; due != clock.Never {
				s.timer.Reset(due.Sub(now))
			}
		}
	}
}

// ask sends questions, and reports whether one was answered here: a replica knows its own mark.
func (s *Session) ask(now clock.Instant, questions []follower.Question) (answered bool) {
	for i := range questions {
		q := &questions[i]
		if l := s.epoch.links[q.To.Index()]; l != nil {
			l.send(q.Append)
		} else if mark, ok := s.o.Member.Mark(); ok {
			s.state.Hear(now, q.To, &follower.Answer{Topic: follower.Marks, Number: q.Number, Mark: mark})
			answered = true
		}
	}
	return answered
}

// hear takes an answer, unless its replica is of an epoch that the session has left.
func (s *Session) hear(l *link, a *follower.Answer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.epoch != s.epoch {
		return
	}
	liars := s.state.Progress().Liars
	s.state.Hear(s.clock.Now(), l.id, a)
	p := s.state.Progress()
	for id := range p.Liars.Minus(liars).All() {
		s.o.Log.Warn("a replica sent records that differ from those that f+1 replicas attest to; no longer fetching "+
			"records from it", "replica", id)
	}
	if p.Diverged {
		s.end(fmt.Errorf("%w, or more than f replicas are faulty: %s send records that do not follow ordinal %d; %s",
			ErrGivenUp, p.Liars, p.Taken, rollbackRemedy))
	}
	if p.RolledBack {
		s.end(fmt.Errorf("%w, or more than f replicas are faulty: a quorum of replicas is behind ordinal %d; %s",
			ErrGivenUp, p.Certified, rollbackRemedy))
	}
	if s.step(); a.Topic != follower.Marks || s.o.Wants == follower.OnlyCheckpoint {
		signal(s.news)
	}
}

func (s *Session) connected(l *link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.moved, s.searchErr = false, nil
	if l.why, l.admission = "", (operator.Admission{}); l.epoch == s.epoch {
		s.state.Connected(l.id, true)
		if s.o.recheck && s.state.Progress().Certified > 0 {
			s.state.Join()
		}
		s.step()
	}
}

// failed notes that a link has no connection, and what its replica has said.
func (s *Session) failed(l *link, admission operator.Admission, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.epoch
	if l.epoch != e {
		return
	}
	// The end of a session is a sign too, even without Leave, which replicas of release 1.9.0 do not send.
	_, otherKey := errors.AsType[*clientwire.OtherKeyError](err)
	l.moved = otherKey || admission.Epoch > e.number || l.why == ""
	signal(s.moved)
	if why := err.Error(); why != l.why {
		l.why = why
		s.o.Log.Debug("a reader is not connected", "replica", l.id, "why", why)
	}
	l.admission = admission
	s.state.Connected(l.id, false)
	s.step()
	denied := 0
	for _, other := range e.links {
		if other != nil && other.admission.Denied {
			denied++
		}
	}
	if denied >= e.group.OneCorrect() {
		s.end(fmt.Errorf("%w in epoch %d: an operator can add it with prime change --add-reader %x", ErrNotReader,
			e.cluster.Epoch, s.o.Key.Public()))
	}
}

// Status is where a reader is.
type Status struct {
	follower.Progress
	Cluster  config.Cluster
	Why      []string // by replica: why it is not connected; empty if it is
	Transfer transfer.Progress
	Received uint64 // bytes of the records and complete checkpoint transfers that were accepted from replicas
}

// Status says where the reader is.
func (s *Session) Status() Status {
	s.mu.Lock()
	e := s.epoch
	status := Status{Progress: s.state.Progress(), Cluster: e.cluster, Why: make([]string, len(e.links))}
	for i, l := range e.links {
		if l != nil {
			status.Why[i] = l.why
		}
	}
	s.mu.Unlock()
	if status.Received = s.received.Load(); e.agent != nil {
		status.Transfer = e.agent.Progress()
	}
	return status
}

// standing says to people what a read waits for.
func (s *Session) standing() string {
	status := s.Status()
	var b strings.Builder
	fmt.Fprintf(&b, "at ordinal %d in epoch %d, connected to %d of %d replicas", s.o.Applied(), status.Cluster.Epoch,
		status.Connected.Len(), len(status.Why))
	for i, why := range status.Why {
		if why != "" {
			fmt.Fprintf(&b, "; r%d: %s", i+1, why)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.searchErr != nil && !errors.Is(s.searchErr, succession.ErrCurrent) {
		fmt.Fprintf(&b, "; %v", s.searchErr)
	}
	return b.String()
}
