// Package store is etcd's store as a state machine of Prime: the application of replicas and of fronts
// (docs/adr/0052-etcd.md).
package store

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
	"github.com/primebft/prime/internal/sys/stack"
	"github.com/primebft/prime/internal/sys/throttle"
)

// DefaultQuota is that of a new store, in bytes, as with etcd.
const DefaultQuota = 2 << 30

// How far the clock in an update may be from ordered time. Otherwise its requests are not executed.
const (
	// mostAhead: a lease begins at the later of the two, so a liar that holds time back cannot end it early. A wrong
	// clock must not prolong it by much.
	mostAhead = 5 * second
	// mostBehind: a liar could keep a signed update, and have it ordered days later.
	mostBehind = 30 * second
)

var (
	// ErrClock says that a request was not executed, because of the clock in its update. It may be submitted again.
	ErrClock = status.Error(codes.Unavailable, "prime-etcd: nothing was written: the request took too long to be "+
		"ordered, or the front's clock differs from the replicas'; try again, and check the clocks")
	errPanic = status.Error(codes.Internal, "prime-etcd: nothing was written: the request made etcd's store panic; "+
		"the front's log has the place")
	errResponse = status.Error(codes.OutOfRange, "prime-etcd: the transaction was executed, but its response "+
		"cannot be made: read less in it")
)

// Options are what a Store is made with.
type Options struct {
	Dir  string // a folder of its own, for files
	Keep bool   // the files outlive the process, and make the next Restore short: for replicas
	Log  *slog.Logger

	// Cluster is the ID of the cluster. It enters the state, so replicas and frontends must pass the same value.
	Cluster [32]byte

	// Waiting makes it the store of a front, which has watchers and responses. It is asked for each item, by the
	// goroutine that calls Deliver, and returns who is told the outcome; nil if nobody waits for it here.
	Waiting func(front [32]byte, id uint64) func(Outcome)
	// Damaged, if not nil, is told of a damaged or unreadable file, also of one that is found in the background.
	Damaged func(error)
}

// Store is the state machine, an app.Snapshotter. Its results are empty.
type Store struct {
	o     Options
	files *segments.Files
	view  atomic.Pointer[View]
	quota atomic.Int64
	time  atomic.Int64 // a copy of now, for Time

	version   atomic.Int64 // of the last record
	limits    liveLimits
	origin    origin
	compactor compactor

	tokens    Tokens
	frontends frontendList

	authDisabled atomic.Int64                  // how often authentication was disabled in version 2
	lastRaise    atomic.Int64                  // when the revision was last raised in version 3, in Unix milliseconds
	rights       atomic.Pointer[chan struct{}] // see RightsChanged; not part of the state

	leaseCounts leaseCounters
	warnings    *throttle.Log
	slow        atomic.Int64 // see WarnAfter

	mu       sync.Mutex // held while the state changes
	now      int64      // ordered time
	parts    []*partial // in the order in which they began
	imported *imported  // nil: no import is under way
}

var _ app.Snapshotter = (*Store)(nil)

// Open makes an empty store, at version 0.
func Open(o Options) (*Store, error) {
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	files, err := segments.OpenFiles(o.Dir, o.Keep, o.Log)
	if err != nil {
		return nil, fmt.Errorf("directory for keys and values: %w", err)
	}
	s := &Store{o: o, files: files, warnings: throttle.New(o.Log)}
	s.quota.Store(DefaultQuota)
	s.compactor.store, s.compactor.began = s, make(chan struct{}, 1)
	s.resetSections()
	s.NotifyRights()
	s.install(&segments.State{}, &metadata{compacted: neverCompacted})
	return s, nil
}

// View is the store as it goes on now.
func (s *Store) View() *View { return s.view.Load() }

// Time is the ordered time of the last record, in Unix milliseconds.
func (s *Store) Time() int64 { return s.time.Load() }

// Close ends the store's goroutines. Nothing may be delivered afterwards.
func (s *Store) Close() error { return s.View().kv.Close() }

// install goes on with another state.
func (s *Store) install(revisions *segments.State, m *metadata) {
	b := segments.NewBackend(segments.Contents{Revisions: revisions}, s.files)
	m.write(b)
	s.replace(s.newView(b, m.leases))
}

func (s *Store) replace(next *View) {
	if old := s.view.Swap(next); old != nil {
		close(old.replaced)
		_ = old.kv.Close() // it has no error
	}
}

// Deliver implements app.Application.
func (s *Store) Deliver(batch []app.Record) [][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.Guard(func() { s.deliver(batch) }); err != nil {
		panic(err) // the only way for Deliver to stop a replica
	}
	return make([][]byte, len(batch))
}

func (s *Store) deliver(batch []app.Record) {
	for i := range batch {
		r := &batch[i]
		s.noteOrigin(r.Epoch)
		s.advance(r.Time / 1e6)
		if !r.Update() {
			continue
		}
		clock, items, err := decodeUpdate(r.Payload)
		if err != nil {
			continue // it is no front's
		}
		for _, item := range items {
			var tell func(Outcome)
			if s.o.Waiting != nil {
				tell = s.o.Waiting(r.Client, item.ID)
			}
			outcome := Outcome{Err: ErrClock}
			if clock >= s.now-mostBehind && clock <= s.now+mostAhead {
				outcome = s.executeTimed(call{r.Client, max(clock, s.now), tell != nil}, item.Request)
			}
			if tell != nil {
				tell(outcome)
			}
		}
		s.compactor.afterUpdate()
	}
}

// advance lets ordered time go on, and ends what has had its time.
func (s *Store) advance(to int64) {
	if to <= s.now {
		return
	}
	s.View().leases.excuse(s.now, to)
	s.now = to
	s.time.Store(to)
	s.parts = slices.DeleteFunc(s.parts, func(p *partial) bool { return to-p.last > abandoned })
	if s.imported != nil && to-s.imported.last > abandoned {
		s.giveUpImport()
	}
	for {
		g, count := s.View().leases.first()
		if count == 0 || g.deadline > to {
			return
		}
		s.expire(g.id)
	}
}

// guarded changes etcd's store, and reports whether that went without a panic. After one, the state is what it was. A
// panic would otherwise end every replica, and again at each start.
func (s *Store) guarded(change func()) (done bool) {
	v := s.View()
	before := v.backend.Contents()
	defer func() {
		p := recover()
		if done {
			v.backend.Settle()
			return
		}
		if s.machineFault(p) != nil {
			panic(p)
		}
		s.o.Log.Error("a request caused a panic in the etcd store and was rolled back; please report this", "panic", p,
			"stack", string(stack.Trace()))
		s.replace(s.newView(segments.NewBackend(before, s.files), v.leases.grants()))
	}()
	change()
	return true
}
