package world

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/storage/file"
)

// disk is the disk of a durable replica in a plain run, with the checkers' record of its contents. It can tear writes,
// lose unsynced data and fill up.
type disk struct {
	fault *memfs.Disk
	rng   *rand.Rand

	steps        int                 // of the core, those of earlier lives that it remembers included
	photographed map[uint64]int      // with which of them the host may have taken an image, by ordinal
	fresh        []owed              // steps since the host was asked last what they lead to
	owed         []owed              // steps that are not durable
	unseen       []owed              // those when the last life ended
	done         []uint64            // what each step said and executed that the checkers have seen, hashed
	images       map[uint64]*photo   // when the host took an image, by the ordinal that the core had executed
	again        map[wire.Digest]int // what was promised in earlier lives, and may be said again
	replay       replayCheck
	waited       time.Duration // of a PONG, at least, when an earlier life ended: others remember that
	twin         *twin         // nil: it has none
}

// replayCheck is how far the checkers have followed the replay of a log.
type replayCheck struct {
	step int
	kept map[check.UpdateKey]bool // accepted updates that the log has
}

// photo is what a world knows of a node when an image of its core is taken.
type photo struct {
	step     int                      // of the core, after which that was
	accepted map[check.UpdateKey]bool // updates that the node had taken by then
}

// segmentBytes is small, so that worlds have many segments.
const segmentBytes = 20_000

// partBytes is small, so that a commit may fall between the parts of an image.
const partBytes = 20_000

// diskPlan is what a seed fixes of a durable replica.
type diskPlan struct {
	write time.Duration // longest that a commit takes in the storm
	ready bool          // segments are made ready before they are needed
	falls []fall
	// For worlds that try every place where a replica can fall.
	points []point
	torn   uint64 // decides what losses of power leave; 0: the seed does
}

// fall is an end of a replica and its next start.
type fall struct {
	at, back clock.Instant
	full     bool // because its disk is full
	power    bool // the machine loses power, not only the process its life
	orderly  bool // the process is asked to end, and writes its log to the end
}

// drawDisks makes every correct replica durable, and lets some, or all at once, fall and start again in the storm.
func drawDisks(rng *rand.Rand, p *plan) {
	p.disks = make([]diskPlan, len(p.replicas))
	write := kernel.Choose(rng, 0, time.Millisecond, 10*time.Millisecond)
	often := kernel.Choose(rng, 1, 1, 2, 5)
	var together clock.Instant
	if rng.IntN(3) == 0 {
		together = moment(rng, p.stormEnd/2)
	}
	if rng.IntN(4) > 0 && p.limits.CheckpointOrdinals == 0 {
		p.limits.CheckpointOrdinals = kernel.Choose(rng, 1, 3, 10, 30)
		p.limits.HistoryBytes = 0 // or what comes after a checkpoint might not be kept
	}
	for i := range p.disks {
		d := &p.disks[i]
		d.write, d.ready = kernel.Span(rng, 0, write), i%2 == 0
		at := clock.Instant(0)
		for range rng.IntN(often + 1) {
			at = at.Add(kernel.Span(rng, time.Millisecond, time.Duration(p.stormEnd)/2))
			if together > 0 {
				at = max(at, together).Add(kernel.Span(rng, 0, time.Millisecond))
			}
			f := fall{at: at, back: at.Add(kernel.Span(rng, 0, kernel.Choose(rng, time.Millisecond, 50*time.Millisecond,
				time.Second))),
				full: rng.IntN(8) == 0, power: rng.IntN(3) > 0}
			if f.back = min(f.back, p.stormEnd); f.at >= f.back {
				break
			}
			d.falls = append(d.falls, f)
			at = f.back
		}
	}
	if p.limits.CheckpointOrdinals > 0 && rng.IntN(4) == 0 {
		p.limits.CheckpointTime = kernel.Choose(rng, 300*time.Millisecond, 2*time.Second)
	}
}

// newDisk returns the disk of a durable replica, and schedules its crashes.
func (w *world) newDisk(id group.ID) *disk {
	d := &disk{rng: rand.New(rand.NewPCG(w.options.Seed, 200+uint64(id))), images: map[uint64]*photo{},
		photographed: map[uint64]int{}, again: map[wire.Digest]int{}}
	d.fault = memfs.NewDisk(d.rng)
	if torn := w.plan.disks[id.Index()].torn; torn != 0 {
		d.fault = memfs.NewDisk(rand.New(rand.NewPCG(torn, 200+uint64(id))))
	}
	d.fault.Discard = w.plan.idealDisks
	for _, f := range w.plan.disks[id.Index()].falls {
		w.planFall(id, f)
	}
	if w.options.resigned != nil {
		w.planResignations(id)
	}
	return d
}

// planFall schedules a crash of a replica and its next start.
func (w *world) planFall(id group.ID, f fall) {
	w.at(f.at, kernel.Tumble, id, func() { w.tumble(w.nodes[id.Index()], &f) })
	w.at(f.back, kernel.Rise, id, func() { w.rise(w.nodes[id.Index()], &f) })
}

// planResignations lets a leader resign shortly before each stop. A stop that is not clean interrupts the handover, for
// example between the sync of the vote and its sending.
func (w *world) planResignations(id group.ID) {
	rng := rand.New(rand.NewPCG(w.options.Seed, 900+uint64(id)))
	for _, f := range w.plan.disks[id.Index()].falls {
		before := kernel.Span(rng, 1, kernel.Choose(rng, time.Millisecond, 20*time.Millisecond, 200*time.Millisecond))
		w.at(max(1, f.at.Add(-before)), kernel.Resign, id, func() { w.resign(w.nodes[id.Index()]) })
	}
}

func (w *world) resign(n *node) {
	if r, ok := n.core().(*core.Replica); ok && w.storm && r.Resign() {
		w.note(w.now, "resigns", n.ID, 0, nil)
		w.options.resigned()
		n.Give(core.Tick)
	}
}

// firstOpen begins the log of a node, again and again if the power fails meanwhile.
func (w *world) firstOpen(n *node) error {
	for {
		w.fuse(n)
		err := w.open(n, n.Driver)
		if n.disk.fault.PowerFailsAt == 0 || !errors.Is(err, memfs.ErrDown) {
			return err
		}
		n.disk.fault.Restart()
		w.restarts++
	}
}

// open opens the log of a node for one of its processes.
func (w *world) open(n *node, r *driver.Driver) error {
	p := &w.plan.disks[n.ID.Index()]
	o := file.Options{SegmentBytes: segmentBytes, Disk: n.disk.fault, Mark: n.ID.String() + ".end"}
	o.Note = func(c file.Cut) {
		w.note(w.now, fmt.Sprintf("loses the end of its log: %d bytes", c.Bytes), n.ID, 0, nil)
	}
	if p.ready {
		o.Prepare, o.Salt = func(work func()) { work() }, uint32(n.ID)
	}
	_, err := r.Open(n.ID.String(), o, host.Log{Seen: func(s *wal.Step) {
		n.disk.keep()
		w.live(n, s)
	}}, len(n.ends) > 0)
	return err
}

// tumble ends a replica in the middle of what it does.
func (w *world) tumble(n *node, f *fall) {
	d := n.disk
	if f.full {
		d.fault.SetRoom(d.rng.IntN(2000))
		return // the next commits find that out
	}
	if f.orderly {
		n.ShutDown()
	} else if n.Writing != nil && d.rng.IntN(4) > 0 { // in the middle of the commit
		d.fault.PowerFailsAt = d.fault.Operations + 1 + d.rng.IntN(3)
		_ = n.Commit()
	}
	w.fallen(n)
	if f.power {
		d.fault.PowerOff()
	}
}

// fallen is the end of a life.
func (w *world) fallen(n *node) {
	d := n.disk
	n.crashed = w.now
	n.ends = append(n.ends, w.now)
	d.waited = max(d.waited, n.Host.Patience())
	d.unseen = slices.DeleteFunc(append(d.owed, d.fresh...), func(o owed) bool { return !o.kept })
	d.owed, d.fresh = nil, nil
	n.End()
	w.checkpoints.stable[n.ID.Index()] = 0 // it may not remember; rise asks
	w.note(w.now, "crashes, and will restart", n.ID, 0, nil)
}

// rise starts a replica again with what its disk remembers.
func (w *world) rise(n *node, f *fall) {
	d := n.disk
	d.fault.SetRoom(-1)
	if n.crashed == clock.Never {
		return // its disk was not full after all
	}
	if f.power || d.fault.PowerFailsAt > 0 {
		d.fault.PowerOff()
	}
	d.fault.Restart()
	w.fuse(n)
	w.note(w.now, "restarts", n.ID, 0, nil)
	r, err := w.newDriver(n, n.ID)
	if err == nil {
		err = w.open(n, r)
	}
	if err != nil {
		if w.powerless(n, err) {
			return
		}
		w.fail("%s cannot open its log: %v", n.ID, err)
		return
	}
	w.ledger.forgotten(n.ID)
	n.Driver, n.crashed, n.idle, n.at, n.answered = r, clock.Never, 0, 0, 0
	w.restarts++
	if err := w.replay(n); err != nil {
		w.fail("%s cannot continue: %v", n.ID, err)
		return
	}
	// What its log says is stable it keeps, as before.
	stable := &w.checkpoints.stable[n.ID.Index()]
	*stable = max(*stable, n.status().Stable)
}

// replay restores a node from its log. What the checkers have seen of it must be the same again; what they have not
// seen yet, because the replica fell between the end of a commit and what waited for it, they see now.
func (w *world) replay(n *node) error {
	d := n.disk
	if err := w.substitute(n); err != nil {
		return err
	}
	d.replay = replayCheck{kept: map[check.UpdateKey]bool{}}
	clear(d.again)
	w.newTwin(n)
	if err := n.Replay(); err != nil {
		return err
	}
	step := d.replay.step
	if step < len(d.done) {
		return fmt.Errorf("its log lacks %d of the %d inputs whose effects were visible", len(d.done)-step, len(d.done))
	}
	maps.DeleteFunc(n.accepted, func(key check.UpdateKey, _ bool) bool { return !d.replay.kept[key] })
	d.steps, d.unseen = step, nil
	maps.DeleteFunc(d.images, func(_ uint64, k *photo) bool { return k.step > step }) // their steps never happened
	w.hesitate(n)
	w.watch(n)
	n.Step(n.Resumption(w.timing(n)))
	return nil
}

func (n *node) Replayed(e *wal.Entry, out *effect.Output) error {
	w, d := n.world, n.disk
	if e == nil {
		w.promised(n, binding(out.Sends))
		if err := w.fromImage(n); err != nil {
			return err
		}
		return w.twinOfImage(n)
	}
	if t := d.twin; t != nil {
		if err := t.replay(e); err != nil {
			return err
		}
	}
	for i := range e.Input.Submit {
		d.replay.kept[check.UpdateKey{Client: e.Input.Submit[i].Client, Seq: e.Input.Submit[i].Seq}] = true
	}
	hash, step := said(n.Header(), out), d.replay.step
	if step < len(d.done) && d.done[step] != hash {
		return fmt.Errorf("replayed step %d differs from the original", step+1)
	}
	w.relive(n, out, step >= len(d.done))
	if d.replay.step++; step == len(d.done) {
		d.done = append(d.done, hash)
	}
	return nil
}

// fromImage moves the checkers to the step after which the image in a node's log was taken.
func (w *world) fromImage(n *node) error {
	d, ordinal := n.disk, n.Settings.Log.Start.Ordinal
	k := d.images[ordinal]
	if k == nil {
		return fmt.Errorf("its log has a protocol snapshot of ordinal %d that the checker never saw", ordinal)
	}
	n.at, d.replay.step = ordinal, k.step
	maps.Copy(d.replay.kept, k.accepted)
	// An image may be there whole although the commit that it was in did not end: what was asked for before it was
	// taken is not executed again, and the checkers see it now.
	for len(d.done) < k.step {
		if len(d.unseen) == 0 {
			return fmt.Errorf("its protocol snapshot covers %d inputs, more than it received", k.step)
		}
		w.relive(n, &d.unseen[0].out, true)
		d.done, d.unseen = append(d.done, d.unseen[0].hash), d.unseen[1:]
	}
	w.note(w.now, fmt.Sprintf("resumes after ordinal %d", n.at), n.ID, 0, nil)
	w.reborn++
	return nil
}

// relive deals with a step of an earlier life. The checkers may have seen it. What it promised may be said again in
// this life.
func (w *world) relive(n *node, out *effect.Output, fresh bool) {
	promises := binding(out.Sends)
	if fresh {
		said, done := *out, *out
		done.Refused, done.Events, done.Evidence, done.Sends = nil, nil, nil, nil // replay does not report these
		w.observe(n, &done)
		said.Sends = promises
		w.commit(n, &said)
		return
	}
	for i := range out.Deliver {
		w.deliver(n, &out.Deliver[i])
	}
	w.promised(n, promises)
}

// promised notes promises of an earlier life that the checkers have seen.
func (w *world) promised(n *node, sends []effect.Send) {
	for i := range sends {
		n.disk.again[n.Envelope(sends[i].Msg).Digest]++
	}
}

// lostBefore reports whether the process that queued a message had ended before the message was sent.
func (n *node) lostBefore(life int, departs clock.Instant) bool {
	if life < len(n.ends) {
		return n.ends[life] < departs
	}
	return n.crashed < departs
}

// durable reports whether a replica of this plan has a disk.
func (p *plan) durable(id group.ID) bool {
	r := &p.replicas[id.Index()]
	return p.disks != nil && p.correct(id) && r.crash == clock.Never &&
		(r.node == nil || r.node.Storage.Mode == config.StorageDurable)
}
