package node

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/admission"
	"github.com/primebft/prime/internal/sys/health"
)

// pipeline tells the admission queue how many accepted updates are finished. It compares positions and counts no
// results, so an update that is refused, skipped or executed through another origin leaves the window neither too early
// nor never.
type pipeline struct {
	queue    *admission.Queue
	deliver  *delivery.Applier
	warnings *health.List
	recycler recycler

	// Only the loop uses these.
	taken      int64       // updates that the core has been given
	introduced int64       // those that have left its queue
	ordering   []milestone // until own requests are executed
	writeBegan time.Time
	writeEnded time.Time

	ownRoundTrip, smallWrite lastTwo // see admission.Bound

	view      atomic.Uint64 // of the core
	roundTrip atomic.Int64  // the agreed one as admission has confirmed it, in nanoseconds
	finished  atomic.Uint64 // updates that have passed all stages
	writeTime atomic.Int64  // moving average of the writes to the write-ahead log, in nanoseconds

	mu        sync.Mutex
	applying  []milestone   // until the application has finished ordinals
	applyTime time.Duration // moving average of that wait
}

// milestone says that the first count updates have passed a stage when that has reached a position.
type milestone struct {
	count    int64
	position uint64
	since    time.Time
}

// pass removes the milestones up to a position, and returns the last of them.
func pass(all *[]milestone, position uint64) (last milestone, ok bool) {
	passed := 0
	for ; passed < len(*all) && (*all)[passed].position <= position; passed++ {
		last = (*all)[passed]
	}
	*all = slices.Delete(*all, 0, passed)
	return last, passed > 0
}

// requestCounter is a core that reports which requests it has sent. The frozen cores do not.
type requestCounter interface {
	OwnRequests() (sent, executed uint64)
}

var _ requestCounter = (*core.Replica)(nil)

func ownRequests(c rules.Core, self group.ID) (sent, executed uint64) {
	if r, ok := c.(requestCounter); ok {
		return r.OwnRequests()
	}
	own := c.Status().Lanes[self.Index()] // a frozen core holds its request only once that is signed
	return own.Held, own.Executed
}

// observeCore is called by the loop after each flush.
func (p *pipeline) observeCore(c rules.Core, self group.ID) {
	if r, ok := c.(*core.Replica); ok { // frozen cores have no assured load
		p.view.Store(r.View())
	}
	if p.introduced == p.taken && len(p.ordering) == 0 {
		return
	}
	sent, executed := ownRequests(c, self)
	if pending, _ := c.Pending(); p.taken-int64(pending) > p.introduced {
		p.introduced = p.taken - int64(pending)
		p.ordering = append(p.ordering, milestone{count: p.introduced, position: sent})
	}
	if m, ok := pass(&p.ordering, executed); ok {
		ordinal, _, _ := c.Progress()
		p.mu.Lock()
		p.applying = append(p.applying, milestone{m.count, ordinal, time.Now()})
		p.mu.Unlock()
		p.observeApplication()
	}
}

// observeApplication is called by any goroutine when the application may have advanced.
func (p *pipeline) observeApplication() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.applying) == 0 {
		return
	}
	a, oldest := p.deliver.Standing(), p.applying[0].since
	if a.State != delivery.Following { // waiting updates must reach SubmitBatch, which refuses them
		a.Ordinal = p.applying[len(p.applying)-1].position
	}
	if m, ok := pass(&p.applying, a.Ordinal); ok {
		p.applyTime += (time.Since(oldest) - p.applyTime) / 4
		p.finished.Store(uint64(m.count))
		load := p.deliver.Load()
		p.queue.Finish(uint64(m.count), admission.Speed{PerCall: load.PerCall, PerUpdate: load.PerUpdate})
	}
}

// tick is called once a second. An overload is only a warning: it affects all replicas, which must stay ready.
func (p *pipeline) tick() {
	switch p.observeApplication(); {
	case p.queue.Status().OverloadedS >= overloadedAfter && !p.deliver.Standing().Withheld: // that refuses any load
		p.warnings.Begin(health.Overloaded, "more updates arrive than finish in time, so they wait for admission; "+
			"reduce the load, or relieve the bottleneck that prime status shows")
	case p.deliver.QueryOverload().Seconds() >= overloadedAfter:
		p.warnings.Begin(health.Overloaded, "more queries arrive than the application answers in time; reduce the "+
			"load, or send queries to followers")
	default:
		p.warnings.End(health.Overloaded)
	}
}

// observeWrite averages over time and not over writes, because most updates wait for the few long ones.
func (p *pipeline) observeWrite(bytes int) {
	const memory = 2 * time.Second
	const small = 32 << 10 // a larger write counts in proportion, or a queue at the disk would raise the target
	now := time.Now()
	if bytes > 0 {
		p.smallWrite.add(now.Sub(p.writeBegan) * small / time.Duration(max(small, bytes)))
	}
	elapsed := now.Sub(p.writeEnded).Seconds()
	deviation := int64(now.Sub(p.writeBegan)) - p.writeTime.Load()
	p.writeTime.Add(int64(float64(deviation) * elapsed / (elapsed + memory.Seconds())))
	p.writeEnded = now
}

// The values of admission.Status.Bottleneck.
const (
	bottleneckApplication = "application"
	bottleneckDisk        = "disk"
	bottleneckRate        = "rate"     // limits.origin_rate or limits.update_rate
	bottleneckOrdering    = "ordering" // links, CPUs or other replicas
)

// writesPerUpdate is about how many log writes an update waits for under load: at each of four steps, for the one in
// progress and for its own.
const writesPerUpdate = 8

// status returns Status.Admission. paced says that the cluster's rates hold back this replica's requests.
func (p *pipeline) status(s *Status, paced bool) admission.Status {
	a := p.queue.Status()
	p.mu.Lock()
	applying := max(p.applyTime.Seconds(), s.Work.BacklogS)
	p.mu.Unlock()
	switch much := a.TargetS / 3; {
	case a.OverloadedS == 0:
	case applying > much:
		a.Bottleneck = bottleneckApplication
	case writesPerUpdate*max(time.Duration(p.writeTime.Load()).Seconds(), s.Work.LogS) > much:
		a.Bottleneck = bottleneckDisk
	case paced:
		a.Bottleneck = bottleneckRate
	default:
		a.Bottleneck = bottleneckOrdering
	}
	return a
}
