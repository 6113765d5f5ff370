package latency

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/attack/shape"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/experiment"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/storage/fault"
	"github.com/primebft/prime/storage/file"
	"github.com/primebft/prime/transport/emulate/wan"
)

// replica is a machine with its disk and links, and the driver.Scenario of the process on it.
type replica struct {
	*driver.Driver // of the current or last process
	*processor     // likewise

	run       *run
	id        group.ID
	byzantine bool
	state     *driver.HashApp
	disk      *fault.Disk
	stored    driver.CheckpointStore
	port      *wan.Port[packet]
	portAt    clock.Instant // port.Next()
}

// packet is a message on a link, or a state transfer.
type packet struct {
	env     *wire.Envelope
	class   wire.Class
	arrived func() // of a state transfer
}

// byzantineUplink is how much faster the adversary's uplink is. It also needs no CPU time and no disk.
const byzantineUplink = 10

func newReplica(r *run, id group.ID) (s *replica, err error) {
	s = &replica{run: r, id: id, byzantine: r.plan.byzantine.Has(id), portAt: clock.Never,
		disk: fault.New(stream(r.options.Seed, replicaStream+int(id)))}
	links := r.plan.links
	if s.byzantine {
		links.Uplink.Bits *= byzantineUplink
	}
	s.port, err = wan.NewPort(links, int(id), r.plan.group.N(), r.options.Seed, 0,
		func(_ clock.Instant, to int, p packet) {
			if p.arrived != nil {
				p.arrived()
			} else {
				r.replicas[to-1].receive(id, p)
			}
		})
	return s, err
}

// start starts a process with what the disk has.
func (s *replica) start() {
	s.run.note("%s starts", s.id)
	if err := s.open(); err != nil {
		s.Fail("%s cannot start: %v", s.id, err)
		return
	}
	s.Step(s.Host.Wake)
}

func (s *replica) open() (err error) {
	r, node, used := s.run, &s.run.plan.node, s.Driver != nil
	setup, meter := *r.setup, experiment.NewMeter(r.setup.Scheme)
	settings := driver.LocalSettings(s.id, *node, setup.Cluster)
	settings.Seed[1] = byte(r.options.Seed)
	setup.Scheme, setup.Verifier = meter, setup.Shared.Verifier(setup.Keyring, meter, node.Crypto.Cache)
	if s.Driver, err = driver.New(s, &setup, r.keys[s.id.Index()], settings, &s.stored); err != nil {
		return err
	}
	s.processor, s.state = newProcessor(s, meter, sign.NewJudge(setup.Verifier, setup.Group.N())), &driver.HashApp{}
	s.Attach(driver.NewApplication(s.state, node.Queues))
	s.App.NoReplies = true
	if s.byzantine {
		return s.corrupt()
	}
	disk := &logDisk{Disk: s.disk, discard: s.id != r.plan.outage.replica}
	o := file.Options{Disk: disk, MaxBytes: int64(node.Storage.MaxBytes), Salt: uint32(s.id)}
	replay, err := s.Open(s.id.String(), o, host.Log{MaxBytes: o.MaxBytes}, used)
	if err != nil || !replay {
		return err
	}
	if err := s.Replay(); err != nil {
		return err
	}
	s.meter.Take(&r.costs) // the replay is part of the outage
	s.debt, disk.discard = 0, true
	s.Apply(s.Resumption(s.Settings.Timing))
	return nil
}

// corrupt starts a Byzantine process, whose core neither paces itself nor keeps to the ordinal window.
func (s *replica) corrupt() error {
	r, cluster := s.run, s.Setup.Cluster
	cluster.Limits.UpdateRate = 1 << 30
	cluster.Limits.OrdinalWindow = 2 * s.Setup.Wire.Window
	cluster.Limits.OriginRate, cluster.Limits.ProposalRate = 1<<30, 100_000
	shared, err := host.NewShared(cluster)
	if err != nil {
		return err
	}
	s.Setup.Shared = shared
	if err := s.Start(); err != nil {
		return err
	}
	s.Corrupt(driver.Adversary{})
	seat := shape.Seat{Core: s.core(), Config: r.setup.Shared.CoreConfig(s.Settings), Correct: r.plan.correct(),
		Rand: stream(r.options.Seed, replicaStream+int(s.id))}
	if r.plan.secure {
		seat.SignUpdate = r.signUpdate
	}
	seat.Sign = func(m wire.Message) *wire.Envelope { return s.Sign([]effect.Send{{Msg: m}})[0] }
	s.Host.Wrap(func(core.Machine) core.Machine { return shape.New(seat, r.options.Strategy) })
	return nil
}

// stop begins the outage.
func (s *replica) stop() {
	kind := s.run.plan.outage.kind
	s.run.note("%s stops: %s", s.id, kind)
	if kind == powerLoss {
		s.disk.PowerOff()
	} else {
		s.Apply(s.stepHost)
		s.ShutDown()
	}
	s.End()
	s.disk.Restart()
	s.run.judge.stopped(s.id)
}

func (s *replica) core() *core.Replica { return s.Host.Core().(*core.Replica) }

func (s *replica) Now() clock.Instant { return s.run.now }

func (s *replica) Calendar() int64 { return kernel.Calendar + int64(s.run.now) }

func (s *replica) Fail(format string, args ...any) { s.run.abort(format, args...) }

func (s *replica) Replayed(_ *wal.Entry, out *effect.Output) error {
	abridge(out.Deliver)
	return nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// abridge replaces the larger payloads of executed updates with their checksums. The judge still detects replicas that
// disagree, and the delivery logic need not copy and hash each payload several times.
func abridge(executed []effect.Delivery) {
	for _, d := range executed {
		sums := make([]byte, crc32.Size*len(d.Updates))
		for i := range d.Updates {
			if u, sum := &d.Updates[i], sums[i*crc32.Size:][:crc32.Size]; len(u.Payload) >= leastPayload {
				binary.LittleEndian.PutUint32(sum, crc32.Checksum(u.Payload, castagnoli))
				u.Payload = sum
			}
		}
	}
}

func (s *replica) Committed(_ *host.Write, _ error, input func(now clock.Instant)) { s.Step(input) }

func (s *replica) Completes(*driver.Checkpoint) bool {
	if !s.byzantine {
		s.run.report.Checkpoints++
	}
	return true
}

func (s *replica) Schedule(t driver.Task, done func()) {
	r := s.run
	end := t.End(r.now, r.tasks, r.plan.commit, r.plan.snapshot)
	switch t.Kind {
	case kernel.Complete:
		s.labour(&t.Done.Job, done)
	case kernel.Fetched:
		r.at(end, func() { s.transfer(done) })
	default:
		r.at(end, done)
	}
}

// transfer sends the state that the replica lacks over the link of a correct peer, and then calls done.
func (s *replica) transfer(done func()) {
	if peer, _ := s.holder(s.Lacks); peer != nil {
		lost := peer.port.Counters(int(s.id)).Overflow
		peer.offer(s.id, false, s.run.plan.stateBytes, packet{class: wire.Bulk, arrived: done})
		if peer.port.Counters(int(s.id)).Overflow > lost {
			s.run.at(s.run.now.Add(s.Settings.Timing.Fetch), func() { s.transfer(done) })
		}
		return
	}
	done()
}

// holder returns a running, correct peer that has a checkpoint, or nil. lacks may be nil.
func (s *replica) holder(lacks *effect.Stable) (*replica, *driver.Checkpoint) {
	for _, peer := range s.run.replicas {
		if lacks == nil || peer == s || peer.Ended || peer.byzantine {
			continue
		}
		if c := peer.stored.Match(lacks.Ordinal, lacks.Digest); c != nil {
			return peer, c
		}
	}
	return nil, nil
}

func (s *replica) Source(lacks *effect.Stable) (c *driver.Checkpoint, retry bool) {
	_, c = s.holder(lacks)
	return c, c == nil
}

func (s *replica) Observe(out *host.Output) bool {
	abridge(out.Deliver)
	for _, c := range out.Certified {
		s.Setup.Verifier.Certified(c.ID, c.Digest)
	}
	switch {
	case s.byzantine:
		return true
	case out.Diverged != nil:
		s.Fail("%s has diverged at ordinal %d", s.id, out.Diverged.Ordinal)
	case out.Failed != nil:
		s.Fail("%s has stopped: %v", s.id, out.Failed)
	case len(out.Refused) > 0:
		s.Fail("%s refused an update (reason %d), although the load fits", s.id, out.Refused[0].Why)
	}
	for i := range out.Events {
		switch e := &out.Events[i]; e.Kind {
		case trace.Preinstalled, trace.Installed, trace.Suspected, trace.Blacklisted, trace.Lacking, trace.Jumped,
			trace.CatchingUp, trace.CaughtUp, trace.Abstains, trace.Stable, trace.Stalled:
			s.run.note("%s: %s", s.id, e)
			s.run.judge.event(s, e)
		}
	}
	return true
}

func (s *replica) Delivered(d *effect.Delivery) {
	if d.Quiet || s.byzantine {
		return
	}
	if err := s.state.Follows(d); err != nil {
		s.Fail("%s %v", s.id, err)
	}
	s.charge(s.run.costs.Execute * time.Duration(len(d.Updates)+len(d.Dropped)))
	s.run.judge.executed(s, d)
}

// logDisk can discard the contents of new files that no process will replay, to save the simulator's time and memory.
type logDisk struct {
	file.Disk
	discard bool
}

type unreadFile struct{ file.File }

func (d *logDisk) Create(path string) (file.File, error) {
	f, err := d.Disk.Create(path)
	if err == nil && d.discard {
		f = unreadFile{f}
	}
	return f, err
}

func (unreadFile) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }
