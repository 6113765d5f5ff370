package store

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
	"github.com/primebft/prime/internal/sys/chans"
)

// A compaction takes its next step after the first update that comes CompactionPause of ordered time, or stepUpdates
// updates, after the previous step.
const (
	// CompactionPause leaves most of the time to requests.
	CompactionPause = 25 * time.Millisecond
	stepUpdates     = 64
)

// compactedKV is etcd's store with a compaction revision of its own. Compact only raises that revision. etcd's store
// would queue a pass over its whole index for each call; the compactor asks it for one pass per run instead.
type compactedKV struct {
	mvcc.KV
	view    *View
	first   atomic.Int64
	trimmed <-chan struct{} // closed when etcd's last pass over its index is complete; nil before the first
}

func newCompactedKV(v *View, kv mvcc.KV) *compactedKV {
	c := &compactedKV{KV: kv, view: v}
	c.first.Store(kv.FirstRev())
	return c
}

func (c *compactedKV) FirstRev() int64 { return c.first.Load() }

func (c *compactedKV) Read(mode mvcc.ReadTxMode, trace *traceutil.Trace) mvcc.TxnRead {
	read := c.KV.Read(mode, trace)
	if first := min(c.first.Load(), read.Rev()); first > read.FirstRev() {
		return compactedRead{read, first}
	}
	return read
}

func (c *compactedKV) Write(trace *traceutil.Trace) mvcc.TxnWrite {
	write := c.KV.Write(trace)
	return compactedWrite{write, min(c.first.Load(), write.Rev())}
}

func (c *compactedKV) Range(ctx context.Context, key, end []byte, o mvcc.RangeOptions) (*mvcc.RangeResult, error) {
	read := c.Read(mvcc.ConcurrentReadTxMode, traceutil.Get(context.Background()))
	defer read.End()
	return read.Range(ctx, key, end, o)
}

func (c *compactedKV) Compact(_ *traceutil.Trace, revision int64) (<-chan struct{}, error) {
	previous := c.first.Load()
	switch {
	case revision <= previous:
		return nil, mvcc.ErrCompacted
	case revision > c.Rev():
		return nil, mvcc.ErrFutureRev
	case c.view.KV != nil:
		c.view.rememberHash(previous, revision)
	}
	tx := c.view.backend.BatchTx()
	mvcc.SetScheduledCompact(tx, revision)
	tx.UnsafeDelete(schema.Meta, schema.FinishedCompactKeyName)
	c.view.store.compactor.running.Store(true)
	c.first.Store(revision)
	return nil, nil
}

// trim makes etcd's store refuse reads before a revision, and lets it trim its index in the background. No result
// depends on how far that has come. Waiting for the previous pass keeps passes from piling up.
func (c *compactedKV) trim(revision int64) {
	if revision <= c.KV.FirstRev() {
		return
	}
	if c.trimmed != nil {
		<-c.trimmed
	}
	c.trimmed, _ = c.KV.Compact(traceutil.Get(context.Background()), revision) // the revision is valid
}

type compactedRead struct {
	mvcc.TxnRead
	first int64
}

func (r compactedRead) FirstRev() int64 { return r.first }

func (r compactedRead) Range(ctx context.Context, key, end []byte, o mvcc.RangeOptions) (*mvcc.RangeResult, error) {
	if o.Rev > 0 && o.Rev < r.first {
		return &mvcc.RangeResult{Count: -1}, mvcc.ErrCompacted
	}
	return r.TxnRead.Range(ctx, key, end, o)
}

// compactedWrite keeps the result of a range independent of when etcd's store was trimmed, which differs by replica.
type compactedWrite struct {
	mvcc.TxnWrite
	first int64
}

func (w compactedWrite) Range(ctx context.Context, key, end []byte, o mvcc.RangeOptions) (*mvcc.RangeResult, error) {
	return compactedRead{w.TxnWrite, w.first}.Range(ctx, key, end, o)
}

// compactor is the section with the compaction in progress. It removes compacted entries in runs. Requests that arrive
// during a run do not restart it: one further run serves all of them.
type compactor struct {
	store   *Store
	run     *segments.Compaction // nil if there is none
	stepped int64                // ordered time of the last step
	updates int64                // since then

	// untilTrim is the number of steps before etcd trims its index, which occupies a processor for about a second per
	// million keys. It is random and not part of the state, so that replicas do not all slow down at the same time.
	untilTrim int64

	// For other goroutines.
	running  atomic.Bool
	finished atomic.Int64 // the revision of the last run that this process completed
	began    chan struct{}
}

// beginCompaction follows a Compact request. Version 0 completes the compaction before the next request.
func (s *Store) beginCompaction() {
	c := &s.compactor
	if c.run != nil || !c.running.Load() {
		return
	}
	if c.start(); s.CurrentVersion() == 0 {
		c.finish()
	} else {
		c.step()
	}
	c.announce()
}

func (c *compactor) start() {
	v := c.store.View()
	c.run, c.untilTrim = segments.NewCompaction(v.compacted.FirstRev()), rand.Int64N(v.backend.ScanSteps()+1)
}

// trim must precede the removal of entries: it waits for the reads that may still need them.
func (c *compactor) trim() { c.store.View().compacted.trim(c.run.Revision) }

func (c *compactor) announce() {
	if c.run != nil {
		chans.Wake(c.began)
	}
}

func (c *compactor) afterUpdate() {
	if c.run == nil {
		return
	}
	if c.updates++; c.updates >= stepUpdates || c.store.now-c.stepped >= CompactionPause.Milliseconds() {
		c.step()
	}
}

func (c *compactor) step() {
	c.stepped, c.updates = c.store.now, 0
	if c.untilTrim--; c.untilTrim < 0 {
		c.trim()
	}
	c.conclude(c.store.View().backend.Step(c.run, c.trim))
}

// finish completes all compactions at once.
func (c *compactor) finish() {
	for c.run != nil {
		c.trim()
		c.conclude(c.store.View().backend.Finish(c.run))
	}
}

// conclude ends a run that is done, and starts the next if the store has been compacted further meanwhile.
func (c *compactor) conclude(removed int) {
	compactedKeys.Add(float64(removed))
	if !c.run.Done() {
		return
	}
	v, revision := c.store.View(), c.run.Revision
	c.finished.Store(revision)
	if v.compacted.FirstRev() > revision {
		c.start()
		return
	}
	mvcc.SetFinishedCompact(v.backend.BatchTx(), revision)
	c.run = nil
	c.running.Store(false)
}

func (c *compactor) reset() {
	c.run = nil
	c.finished.Store(neverCompacted)
	c.running.Store(false)
}

func (c *compactor) encode(w *codec.Writer) {
	if c.run != nil {
		for _, n := range []int64{c.run.Revision, c.run.Scanned.Main, c.run.Scanned.Sub, c.stepped, c.updates} {
			w.Int(n)
		}
	}
}

func (c *compactor) decode(r *codec.Reader) {
	if !r.More() {
		c.reset()
		return
	}
	revision, scanned := r.Int(), mvcc.Revision{Main: r.Int(), Sub: r.Int()}
	c.stepped, c.updates = r.Int(), r.Int()
	c.run = c.store.View().History().ResumeCompaction(revision, scanned)
	c.running.Store(true)
	c.announce()
}

// Compacting reports whether compacted entries are still being removed. That advances only with ordered updates.
func (s *Store) Compacting() bool { return s.compactor.running.Load() }

// Compacted reports whether the entries that were compacted at a revision, which the store has executed, are gone.
func (s *Store) Compacted(revision int64) bool {
	return !s.Compacting() || s.compactor.finished.Load() >= revision
}

// CompactionBegan has a value after Compacting has become true. It is for one receiver.
func (s *Store) CompactionBegan() <-chan struct{} { return s.compactor.began }

// compactedKeys is etcd's own counter, which package mvcc registers and does not export.
var compactedKeys = func() prometheus.Counter {
	counter := prometheus.NewCounter(prometheus.CounterOpts{Name: "etcd_debugging_mvcc_db_compaction_keys_total",
		Help: "Total number of db keys compacted."})
	if registered, is := errors.AsType[prometheus.AlreadyRegisteredError](prometheus.Register(counter)); is {
		return registered.ExistingCollector.(prometheus.Counter)
	}
	return counter
}()
