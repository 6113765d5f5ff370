package sim

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/clock"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/group"
	"github.com/primebft/prime/internal/host"
	"github.com/primebft/prime/internal/record"
	"github.com/primebft/prime/internal/wire"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/fault"
	"github.com/primebft/prime/storage/file"
)

// disk is what a durable replica of a world remembers: the log of package storage/file on a disk that tears, forgets
// and fills up, and its checkpoints. What is written, and when, is the host's business, as in a real replica.
type disk struct {
	fault  *fault.Disk
	log    *file.Log
	writer record.Writer
	rng    *rand.Rand
	start  record.Start // where this life began

	writing *host.Write // under way; nil: nothing is
	records []storage.Record
	commits int // number of the commit under way, so that one of an earlier life is known

	steps        int                 // of the core, those of earlier lives that it remembers included
	photographed map[uint64]int      // with which of them the host may have taken an image, by ordinal
	fresh        []owed              // steps since the host was asked last what they lead to
	owed         []owed              // steps that are not durable
	unseen       []owed              // those when the last life ended
	done         []uint64            // what each step said and executed that the checkers have seen, hashed
	images       map[uint64]*photo   // when the host took an image, by the ordinal that the core had executed
	again        map[wire.Digest]int // what was promised in earlier lives, and may be said again
	shift        clock.Instant
	began        record.Began
	waited       time.Duration // of a PONG, at least, when an earlier life ended: others remember that
	twin         *twin         // nil: it has none
}

// photo is what a world knows of a node when an image of its core is taken.
type photo struct {
	step     int                // of the core, after which that was
	accepted map[updateKey]bool // updates that the node had taken by then
}

// segmentBytes is small, so that worlds have many segments.
const segmentBytes = 20_000

// partBytes is small, so that a commit may fall between the parts of an image.
const partBytes = 20_000

// diskPlan is what a seed fixes of a durable replica.
type diskPlan struct {
	write time.Duration // longest that a commit takes in the storm
	most  int64         // limit of the log in bytes; 0: there is none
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
	write := choose(rng, 0, time.Millisecond, 10*time.Millisecond)
	often := choose(rng, 1, 1, 2, 5)
	var together clock.Instant
	if rng.IntN(3) == 0 {
		together = moment(rng, p.stormEnd/2)
	}
	if rng.IntN(4) > 0 && p.limits.CheckpointOrdinals == 0 {
		p.limits.CheckpointOrdinals = choose(rng, 1, 3, 10, 30)
		p.limits.HistoryBytes = 0 // or what comes after a checkpoint might not be kept
	}
	for i := range p.disks {
		d := &p.disks[i]
		d.write, d.ready = span(rng, 0, write), i%2 == 0
		at := clock.Instant(0)
		for range rng.IntN(often + 1) {
			at = at.Add(span(rng, time.Millisecond, time.Duration(p.stormEnd)/2))
			if together > 0 {
				at = max(at, together).Add(span(rng, 0, time.Millisecond))
			}
			f := fall{at: at, back: at.Add(span(rng, 0, choose(rng, time.Millisecond, 50*time.Millisecond, time.Second))),
				full: rng.IntN(8) == 0, power: rng.IntN(3) > 0}
			if f.back = min(f.back, p.stormEnd); f.at >= f.back {
				break
			}
			d.falls = append(d.falls, f)
			at = f.back
		}
	}
	if p.limits.CheckpointOrdinals > 0 && rng.IntN(4) == 0 {
		p.limits.CheckpointTime = choose(rng, 300*time.Millisecond, 2*time.Second)
	}
}

// newDisk gives a node its disk, and a host that has it.
func (w *world) newDisk(n *node, cfg core.Config) error {
	n.disk = &disk{rng: rand.New(rand.NewPCG(w.options.Seed, 200+uint64(n.id))), images: map[uint64]*photo{},
		photographed: map[uint64]int{},
		again:        map[wire.Digest]int{}}
	n.disk.fault = fault.New(n.disk.rng)
	if torn := w.plan.disks[n.id.Index()].torn; torn != 0 {
		n.disk.fault = fault.New(rand.New(rand.NewPCG(torn, 200+uint64(n.id))))
	}
	n.disk.began = record.Began{Behaviour: w.rulesOf(n).Behaviour, Wall: cfg.Wall, Seed: cfg.Seed, Limits: cfg.Limits,
		Timing: cfg.Timing}
	for i, f := range w.plan.disks[n.id.Index()].falls {
		w.queue.push(event{at: f.at, kind: tumble, node: n.id, arg: i})
		w.queue.push(event{at: f.back, kind: rise, node: n.id, arg: i})
	}
	w.fuse(n)
	err := n.disk.open(w, n)
	for err != nil && n.disk.fault.PowerFailsAt > 0 && errors.Is(err, fault.ErrPower) { // before it was anybody
		n.disk.fault.Restart()
		w.fuse(n)
		w.restarts++
		err = n.disk.open(w, n)
	}
	return err
}

// open opens the log, and begins it if it is new.
func (d *disk) open(w *world, n *node) (err error) {
	o := file.Options{SegmentBytes: segmentBytes, Disk: d.fault, Mark: n.id.String() + ".end"}
	o.Note = func(c file.Cut) {
		w.note(w.now, fmt.Sprintf("loses the end of its log: %d bytes", c.Bytes), n.id, 0, nil)
	}
	if w.plan.disks[n.id.Index()].ready {
		o.Prepare, o.Salt = func(work func()) { work() }, uint32(n.id)
	}
	if d.log, err = file.Open(n.id.String(), o); err != nil {
		return err
	}
	var begun bool
	d.start, begun, err = record.Find(w.rules, d.log, n.has)
	if err == nil && !begun {
		err = d.log.Commit([]storage.Record{d.began.Record()})
	}
	return err
}

// has reports whether the checkpoint of an ordinal is on the node's disk.
func (n *node) has(ordinal uint64) bool {
	return slices.ContainsFunc(n.stored, func(c stored) bool { return c.ordinal == ordinal })
}

// keeps reports whether a node's application comes to the state of the one before when the node starts again.
func (w *world) keeps(n *node) bool {
	if w.options.App == nil {
		return true
	}
	_, ok := w.options.App(int(n.id)).(app.Snapshotter)
	return ok
}

// tumble ends a replica in the middle of what it does.
func (w *world) tumble(n *node, f *fall) {
	d := n.disk
	if f.full {
		d.fault.Room = d.rng.IntN(2000)
		return // the next commits find that out
	}
	if f.orderly {
		w.stop(n)
	} else if d.writing != nil && d.rng.IntN(4) > 0 { // in the middle of the commit
		d.fault.PowerFailsAt = d.fault.Operations + 1 + d.rng.IntN(3)
		_ = d.commit()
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
	d.waited = max(d.waited, n.host.Patience())
	d.unseen = slices.DeleteFunc(append(d.owed, d.fresh...), func(o owed) bool { return !o.kept })
	d.writing, d.owed, d.fresh, d.records = nil, nil, nil, nil
	d.writer = record.Writer{} // what it knew of the log may never have come there
	n.forgotten()
	w.checkpoints.stable[n.id.Index()] = 0 // it may not remember; rise asks
	w.note(w.now, "falls", n.id, 0, nil)
}

// rise starts a replica again with what its disk remembers.
func (w *world) rise(n *node, f *fall) {
	d := n.disk
	d.fault.Room = -1
	if n.crashed == clock.Never {
		return // its disk was not full after all
	}
	if f.power || d.fault.PowerFailsAt > 0 {
		d.fault.PowerOff()
	}
	d.fault.Restart()
	w.fuse(n)
	w.note(w.now, "starts again", n.id, 0, nil)
	if err := d.open(w, n); err != nil {
		if w.powerless(n, err) {
			return
		}
		w.fail("%s cannot open its log: %v", n.id, err)
		return
	}
	w.ledger.forgotten(n.id)
	n.crashed, n.armed, n.idle, n.at = clock.Never, clock.Never, 0, 0
	w.restarts++
	if w.options.App != nil {
		n.app = w.options.App(int(n.id))
	}
	if err := w.replay(n); err != nil {
		w.fail("%s cannot continue: %v", n.id, err)
		return
	}
	// What its log says is stable it keeps, as before.
	stable := &w.checkpoints.stable[n.id.Index()]
	*stable = max(*stable, n.status().Stable)
}

// replay gives a new host what the log has. What the checkers have seen of it must be the same again; what they have
// not seen yet, because the replica fell between the end of a commit and what waited for it, they see now.
func (w *world) replay(n *node) error {
	d := n.disk
	cfg := w.plan.config(n.id, w.ledger.incarnations)
	cfg.Wall, cfg.Seed, cfg.Limits, cfg.Timing = d.start.Wall, d.start.Seed, d.start.Limits, d.start.Timing
	if err := w.newHost(n, cfg); err != nil {
		return err
	}
	kept := map[updateKey]bool{}
	step := 0
	clear(d.again)
	if err := w.newTwin(n, cfg); err != nil {
		return err
	}
	past := host.Past{Log: d.log, Start: d.start, Limits: w.wire, Complete: n.signer.Complete, Do: n.worker.Do}
	last, err := n.host.Restore(&past, func(e *record.Entry, out *effect.Output) (err error) {
		n.out.Output = *out
		if e == nil {
			w.promised(n, binding(out.Sends))
			if step, err = w.fromImage(n, kept); err == nil {
				err = w.twinOfImage(n, cfg)
			}
			return err
		}
		if t := d.twin; t != nil {
			if err := t.replay(e); err != nil {
				return err
			}
		}
		for i := range e.Input.Submit {
			kept[updateKey{e.Input.Submit[i].Client, e.Input.Submit[i].Seq}] = true
		}
		hash := said(w.header[n.id.Index()], out)
		if step < len(d.done) && d.done[step] != hash {
			return fmt.Errorf("step %d is not what it was", step+1)
		}
		w.relive(n, step >= len(d.done))
		if step++; step > len(d.done) {
			d.done = append(d.done, hash)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if step < len(d.done) {
		return fmt.Errorf("%d of the %d inputs whose consequences were seen are not remembered", len(d.done)-step, len(d.done))
	}
	maps.DeleteFunc(n.accepted, func(key updateKey, _ bool) bool { return !kept[key] })
	d.steps, d.unseen = step, nil
	maps.DeleteFunc(d.images, func(_ uint64, k *photo) bool { return k.step > step }) // their steps never happened
	w.resume(n, last)
	return nil
}

// fromImage lets the application of a node begin with the checkpoint that belongs to the image in its log. It returns
// the step after which that was taken.
func (w *world) fromImage(n *node, accepted map[updateKey]bool) (int, error) {
	d := n.disk
	k := d.images[d.start.Ordinal]
	if k == nil {
		return 0, fmt.Errorf("its log has an image of ordinal %d that nobody has seen it take", d.start.Ordinal)
	}
	n.at = d.start.Ordinal
	maps.Copy(accepted, k.accepted)
	if n.app != nil {
		if n.app = w.restoredApp(n, n.at); n.app == nil {
			return 0, fmt.Errorf("the checkpoint of ordinal %d is gone", n.at)
		}
	}
	// An image may be there whole although the commit that it was in did not end: what was asked for before it was
	// taken is not executed again, and the checkers see it now.
	for len(d.done) < k.step {
		if len(d.unseen) == 0 {
			return 0, fmt.Errorf("its image has seen %d inputs, more than it was given", k.step)
		}
		d.done, n.out.Output, d.unseen = append(d.done, d.unseen[0].hash), d.unseen[0].out, d.unseen[1:]
		w.relive(n, true)
	}
	w.note(w.now, fmt.Sprintf("goes on after ordinal %d", n.at), n.id, 0, nil)
	w.reborn++
	return k.step, nil
}

// relive deals with a step of an earlier life. The checkers may have seen it. What it promised may be said again in
// this life.
func (w *world) relive(n *node, fresh bool) {
	promises := binding(n.out.Sends)
	if fresh {
		said := n.out.Output
		n.out.Refused, n.out.Events, n.out.Evidence, n.out.Sends = nil, nil, nil, nil // of refusals nobody was told
		w.observe(n)
		said.Sends = promises
		w.commit(n, &said)
		return
	}
	for i := range n.out.Deliver {
		w.deliver(n, &n.out.Deliver[i])
	}
	w.promised(n, promises)
}

// promised notes promises of an earlier life that the checkers have seen.
func (w *world) promised(n *node, sends []effect.Send) {
	for i := range sends {
		n.disk.again[wire.NewEnvelope(w.header[n.id.Index()], n.signer.Complete(sends[i].Msg)).Digest]++
	}
}

// resume lets a replica go on: its clock stood still, its calendar did not.
func (w *world) resume(n *node, last clock.Instant) {
	d := n.disk
	d.shift = 0
	whole := n.local(w.now)
	d.shift = whole - last - 1
	w.hesitate(n)
	w.watch(n)
	w.give(n, func(now clock.Instant) {
		n.host.Resume(now, calendar+int64(n.plan.skew)+int64(whole-n.plan.start)-int64(now), w.timing(n))
	})
}

// ended reports whether the life of a replica in which a message was to depart had ended by then.
func (n *node) ended(life int, departs clock.Instant) bool {
	if life < len(n.ends) {
		return n.ends[life] < departs
	}
	return n.crashed < departs
}

// diskOf handles the events of disks.
func (w *world) diskOf(n *node, e *event) {
	switch e.kind {
	case synced:
		w.synced(n, e)
	case tumble:
		w.tumble(n, &w.plan.disks[n.id.Index()].falls[e.arg])
	case rise:
		w.rise(n, &w.plan.disks[n.id.Index()].falls[e.arg])
	}
}

// durable reports whether a replica of this plan has a disk.
func (p *plan) durable(id group.ID) bool {
	return p.disks != nil && p.correct(id) && p.replicas[id.Index()].crash == clock.Never
}
