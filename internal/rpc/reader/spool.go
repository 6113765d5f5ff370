package reader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	// spoolDelay is how long a new spool waits before it connects. Most transfers have ended by then.
	spoolDelay = 2 * time.Second
	// spoolPatience is how long a spool may fail to deliver an ordinal that is known to exist.
	spoolPatience = 30 * time.Second
	// spoolLag is how many bytes of certified records a spool may lack before the blocks wait for it.
	spoolLag = 4 << 20
	// However much it lags, the blocks get the last blockTurn of every turnCycle.
	blockTurn, turnCycle = 2 * time.Second, 10 * time.Second
)

// ErrTooSlow says that the replicas discarded records before they had arrived.
var ErrTooSlow = errors.New("the replicas discarded updates before they had arrived here")

// SpoolOptions configure a Spool. Of Options, it uses Cluster, Key, Member, Book and Log.
type SpoolOptions struct {
	Options
	Dir  string // of the checkpoints
	News func() // is called when Status may have changed; must not block
}

// SpoolPhase is how far a Spool is.
type SpoolPhase uint8

// The phases.
const (
	SpoolWaiting    SpoolPhase = iota // it is new, and has neither a file nor connections
	SpoolConfirming                   // it is from an earlier run, and may have been rolled back
	SpoolRunning
	SpoolFailed
)

// SpoolStatus describes a Spool.
type SpoolStatus struct {
	Phase   SpoolPhase
	Base    follower.Checkpoint // that the records follow; zero until a resumed spool is running
	Version int                 // of the application, in the base and in all records
	Last    uint64              // the last ordinal that it has
	Known   uint64              // the last ordinal that is certified
	Lagging bool                // it lacks many certified records
	Err     error               // why it has failed
}

// Hold returns how the transfer of the base must be held.
func (s *SpoolStatus) Hold() transfer.Hold {
	if s.Lagging {
		return transfer.Paused
	}
	return transfer.NotHeld
}

// Spool stores the certified records after a checkpoint, while that is fetched and restored
// (docs/spec/recovery.md). It has a session and a goroutine of its own.
type Spool struct {
	o      SpoolOptions
	life   context.Context
	cancel context.CancelFunc
	ended  chan struct{}
	begun  time.Time
	moved  time.Time           // when it last lacked nothing, or stored a batch
	file   *spoolFile          // set before SpoolRunning
	tail   *SpoolTail          // nil until the file has a key
	end    follower.Checkpoint // the position after the last frame

	mu      sync.Mutex
	status  SpoolStatus
	changed chan struct{} // closed when status changes

	cursor int64  // offset of the frame that Read looks at first
	passed uint64 // the last ordinal before it
}

// SpoolTail lets the next epoch continue a spool without reading all of its file, and under another session key.
type SpoolTail struct {
	key    [32]byte
	offset int64               // of a recent frame; 0 for the first
	from   follower.Checkpoint // the position before that frame
}

// NewSpool starts a spool for the records after a checkpoint of the given cluster's epoch.
func NewSpool(o SpoolOptions, base follower.Checkpoint) *Spool {
	return startSpool(o, SpoolStatus{Base: base, Version: o.Cluster.ApplicationVersion, Last: base.Ordinal,
		Known: base.Ordinal}, nil)
}

// ResumeSpool continues the spool that a replica has left in a directory, or returns nil if there is none. tail is what
// Close has returned, or nil in a new process.
func ResumeSpool(o SpoolOptions, tail *SpoolTail) *Spool {
	if _, err := vfs.Lstat(filepath.Join(o.Dir, SpoolName)); err != nil {
		return nil
	}
	return startSpool(o, SpoolStatus{Phase: SpoolConfirming}, tail)
}

func startSpool(o SpoolOptions, status SpoolStatus, tail *SpoolTail) *Spool {
	s := &Spool{o: o, status: status, tail: tail, begun: time.Now(), ended: make(chan struct{}),
		changed: make(chan struct{})}
	s.life, s.cancel = context.WithCancel(context.Background())
	go func() {
		defer close(s.ended)
		err := s.run(status)
		s.update(func(st *SpoolStatus) { st.Phase, st.Err, st.Lagging = SpoolFailed, err, false })
	}()
	return s
}

// Close ends the spool, and leaves its file for ResumeSpool. It waits for the disk.
func (s *Spool) Close() *SpoolTail {
	s.cancel()
	if <-s.ended; s.file != nil {
		_ = s.file.file.Close() // what is lost is fetched again
	}
	return s.tail
}

// Discard is Close, and removes the file.
func (s *Spool) Discard() {
	s.Close()
	if err := vfs.RemoveAll(filepath.Join(s.o.Dir, SpoolName)); err != nil {
		s.o.Log.Warn("cannot remove the spool of a transfer", "error", err)
	}
}

// Status returns the spool's progress.
func (s *Spool) Status() SpoolStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status
}

func (s *Spool) update(change func(*SpoolStatus)) {
	s.mu.Lock()
	before := s.status
	change(&s.status)
	news := s.status.Phase != before.Phase || s.status.Lagging != before.Lagging
	close(s.changed)
	s.changed = make(chan struct{})
	s.mu.Unlock()
	if news {
		s.o.News()
	}
}

// run returns why the spool has ended.
func (s *Spool) run(status SpoolStatus) (err error) {
	if status.Phase == SpoolWaiting {
		select {
		case <-time.After(spoolDelay):
		case <-s.life.Done():
			return ErrClosed
		}
	}
	if s.tail == nil {
		key, err := s.key()
		if err != nil {
			return err
		}
		s.tail = &SpoolTail{key: key}
	}
	path, from := filepath.Join(s.o.Dir, SpoolName), status.Base
	if status.Phase == SpoolWaiting {
		s.file, err = createSpoolFile(path, s.tail.key, status.Base, status.Version)
	} else {
		status.Base, from, err = s.reopen(path)
	}
	if err != nil {
		return err
	}
	s.cursor, s.passed, s.end = s.file.first, status.Base.Ordinal, from
	session, err := Open(Options{Cluster: s.o.Cluster, Key: s.o.Key, Member: s.o.Member, Book: s.o.Book, SkipEpochs: true,
		Wants: follower.FromCheckpoint, Applied: func() uint64 { return 0 }})
	if err != nil {
		return err
	}
	defer session.Close()
	if err := s.begin(session, from, status.Phase == SpoolConfirming); err != nil {
		return err
	}
	s.update(func(st *SpoolStatus) {
		*st = SpoolStatus{Phase: SpoolRunning, Base: status.Base, Version: s.o.Cluster.ApplicationVersion,
			Last: from.Ordinal, Known: from.Ordinal}
	})
	for s.moved = time.Now(); err == nil; {
		err = s.store(session)
	}
	return err
}

// reopen reads the file of an earlier run, and removes its last intact frame with all that follows. That frame proves
// that an ordinal exists after the position that reopen returns, so the replicas can confirm the position.
func (s *Spool) reopen(path string) (base, from follower.Checkpoint, err error) {
	var head follower.Answer
	if s.file, head, err = openSpoolFile(path, s.tail.key); err != nil {
		return base, from, err
	}
	if head.Number != uint64(s.o.Cluster.ApplicationVersion) {
		return base, from, errOtherVersion
	}
	at, next := s.file.first, head.Checkpoint
	if s.tail.offset != 0 {
		at, next = s.tail.offset, s.tail.from
	}
	s.tail.offset = 0 // that frame may be removed
	for s.life.Err() == nil {
		sum, a, after, err := s.file.read(at)
		if err != nil && s.file.end == 0 {
			return base, from, errors.New("the spool has no records")
		} else if err != nil {
			return head.Checkpoint, from, s.file.file.Truncate(s.file.end)
		}
		s.file.end, from = at, next
		at, next = after, follower.Checkpoint{Ordinal: lastOrdinal(a.Records), Sum: sum}
	}
	return base, from, ErrClosed
}

var errOtherVersion = errors.New("the application version has changed")

// begin starts the session's stream at a position. It waits until f+1 replicas have confirmed that of an earlier run.
func (s *Spool) begin(session *Session, from follower.Checkpoint, resumed bool) error {
	session.mu.Lock()
	if session.state.PreferThroughput(); resumed {
		session.state.Presume(from)
	} else {
		session.state.Jump(from)
	}
	session.step()
	session.mu.Unlock()
	ctx, cancel := context.WithTimeout(s.life, spoolPatience)
	defer cancel()
	for resumed {
		session.mu.Lock()
		confirmed, decided := session.state.CheckPresumed()
		session.mu.Unlock()
		if confirmed {
			break
		} else if decided {
			return errors.New("the replicas no longer hold the updates that follow the spool")
		}
		if err := session.awaitNews(ctx); err != nil {
			return fmt.Errorf("too few replicas have confirmed the spool: %w", err)
		}
	}
	return nil
}

// awaitNews waits until a replica has answered.
func (s *Session) awaitNews(ctx context.Context) error {
	select {
	case <-s.news:
		return nil
	case <-s.Done():
		return s.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// store appends the next batch, or waits for news.
func (s *Spool) store(session *Session) error {
	session.mu.Lock()
	batch, p, missing := session.state.Take(), session.state.Progress(), session.state.Missing()
	_, gone := session.state.Lacks()
	version := session.epoch.cluster.ApplicationVersion
	session.step()
	session.mu.Unlock()
	switch {
	case version != s.o.Cluster.ApplicationVersion:
		return errOtherVersion
	case len(batch) > 0:
		offset := s.file.end
		if err := s.file.append(p.Sum, &follower.Answer{Topic: follower.Records, Records: batch}); err != nil {
			return err
		}
		s.tail.offset, s.tail.from = offset, s.end
		s.end = follower.Checkpoint{Ordinal: lastOrdinal(batch), Sum: p.Sum}
	case gone:
		return ErrTooSlow
	}
	if len(batch) > 0 || missing == 0 {
		s.moved = time.Now()
	}
	lagging := missing > spoolLag && time.Since(s.moved) < spoolPatience &&
		time.Since(s.begun)%turnCycle < turnCycle-blockTurn
	s.update(func(st *SpoolStatus) { st.Last, st.Known, st.Lagging = p.Taken, p.Certified, lagging })
	if len(batch) > 0 {
		return cmp.Or(s.life.Err(), session.Err())
	}
	ctx, cancel := context.WithTimeout(s.life, time.Second) // the blocks must get their turn
	defer cancel()
	_ = session.awaitNews(ctx) // the causes that matter follow
	return cmp.Or(s.life.Err(), session.Err())
}

// Read returns the next records after an ordinal, which are whole ordinals of one epoch, and the stream's digest after
// them. It waits for them for a limited time. One goroutine at a time may call it. It fails after Close.
func (s *Spool) Read(ctx context.Context, after uint64) (records []app.Record, sum [32]byte, err error) {
	if err := s.await(ctx, after); err != nil {
		return nil, sum, err
	}
	if after < s.passed {
		s.cursor, s.passed = s.file.first, 0
	}
	for {
		sum, a, next, err := s.file.read(s.cursor)
		if err != nil {
			return nil, sum, err
		}
		if i := slices.IndexFunc(a.Records, func(r app.Record) bool { return r.Ordinal > after }); i >= 0 {
			if a.Records[i].Ordinal != after+1 {
				return nil, sum, fmt.Errorf("the spool lacks ordinal %d", after+1)
			}
			return a.Records[i:], sum, nil
		}
		s.cursor, s.passed = next, lastOrdinal(a.Records)
	}
}

// await waits until the file has the ordinal after the given one. A spool that has failed keeps what it has.
func (s *Spool) await(ctx context.Context, after uint64) error {
	var timeout <-chan time.Time
	for {
		s.mu.Lock()
		status, changed := s.status, s.changed
		s.mu.Unlock()
		if status.Last > after {
			return nil
		} else if status.Err != nil {
			return status.Err
		} else if timeout == nil {
			timeout = time.After(spoolPatience)
		}
		select {
		case <-changed:
		case <-timeout:
			return fmt.Errorf("no replica has sent ordinal %d for %s", after+1, spoolPatience)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
