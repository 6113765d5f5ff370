package host

import (
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/checkpoint"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// assembly is what Shared.NewHost derives from the shared and the local settings.
type assembly struct {
	Rules  *rules.Rules
	Core   core.Config
	Header wire.Header // what the replica signs with
	Log    *Log        // nil: the replica is ephemeral and remembers nothing
	Next   Succession  // decides how the epoch ends
	Ending Ending      // what is remembered of how it ends
	Began  uint64      // ordinal after which it began; 0: with nothing, or nobody here knows

	Silent map[wire.ClientID]bool // see silentKeys

	Requesters requesters
}

// Host is one replica. Make one with Shared.NewHost.
type Host struct {
	cfg        assembly
	core       rules.Core
	machine    core.Machine // the core, or what is wrapped around it
	now        clock.Instant
	out        Output
	flushed    bool // the owner has seen out
	journal    *journal
	scheduler  checkpointScheduler
	end        ending
	cut        *cutAgreement
	gap        historyGap
	comparison comparison
	unstable   unstable
	wall       int64 // calendar time at Instant 0 that the core counts with, Unix nanoseconds
	ordered    clock.Ordered
	timing     core.Timing
	legacy     bool // the step that is being replayed follows the legacy execution rule; see Log.StandardFrom

	frozenVotes *checkpoint.State // a copy of the CHECKPOINT votes if the core is frozen, and so does not expose them
}

// Output is what is to happen now. Sends may leave at once. A Delivery with a State is one whose checkpoint is to be
// made.
type Output struct {
	effect.Output
	// Write is a commit of the log that is to begin now; there is one at a time.
	Write *Write
	// Encode is an image whose Parts are to be made, beside everything else.
	Encode *wal.Image
	// Abandoned is the ordinal of a checkpoint that need not be finished, because a more useful one is made instead; 0:
	// none.
	Abandoned uint64
	// OverQuota are replicas whose messages are not taken from now on, because they have filled more than their share of
	// the log.
	OverQuota group.Set
	// Failed is why the log takes nothing more. Whatever the replica would promise now, it might forget: it has to
	// stop.
	Failed error
	// Full says, once, that the log is nearly full; ImageSkipped that an image of the core had no room in it.
	Full, ImageSkipped bool
	// RaisedLimit is the limit of the log when it first exceeds Log.MaxBytes.
	RaisedLimit int64
	// Ending is new: how the epoch ends. It has to be durable before anything else of the output happens. Fill says that
	// a Filler is to be submitted. Over says that the replica may leave the epoch.
	Ending     *Ending
	Fill, Over bool
	// ImageFailed is why no image of the core can be taken: a fault of this program.
	ImageFailed error
	// Dissent has the replica's votes from which more than f others differ. Confirmed is the ordinal of a checkpoint that
	// this process has written, and a quorum has voted for.
	Dissent   []Tally
	Confirmed uint64
	// Suspicions explains the events of kind trace.Suspected.
	Suspicions []Suspicion
}

// assemble returns a host whose core has seen nothing.
func assemble(cfg assembly) (*Host, error) {
	cfg.Core.Rules = cfg.Rules.Number
	c, err := cfg.Rules.New(cfg.Core)
	if err != nil {
		return nil, err
	}
	h := &Host{cfg: cfg, wall: cfg.Core.Wall, timing: cfg.Core.Timing}
	h.use(c)
	h.scheduler.longest = cfg.Core.Limits.CheckpointTime / 2
	h.end.Ending = cfg.Ending
	if _, current := c.(*core.Replica); !current {
		h.frozenVotes = checkpoint.New(checkpoint.Config{Self: cfg.Core.Self, Group: cfg.Core.Group})
	}
	if _, ok := c.(anchored); ok {
		h.cut = &cutAgreement{notices: make([]cutNotice, cfg.Core.Group.N())}
	}
	if cfg.Log != nil {
		h.journal = newJournal(&cfg)
	}
	return h, nil
}

// use makes a core this host's.
func (h *Host) use(c rules.Core) {
	h.core, h.machine = c, c
	ends := func(u *wire.Update, ordered int64) bool {
		if h.legacy {
			return false
		}
		_, ok := h.cfg.Next.Ends(u, ordered)
		return ok
	}
	switch c := c.(type) {
	case *core.Replica:
		c.Meant(func(payload []byte) bool { return !h.legacy && h.cfg.Next.Meant(payload) })
		c.EndBy(ends)
		c.Certificates(func(payload []byte) bool { return h.cfg.Next.Claims(payload) })
		c.CheckpointOn(h.cfg.Requesters.requests)
	case interface {
		EndBy(func([]byte, int64) bool)
	}: // the core of release 2, which only replays logs
		c.EndBy(func(payload []byte, ordered int64) bool { return ends(&wire.Update{Payload: payload}, ordered) })
	}
}

// Core is the protocol core, for whoever wants to know where it is.
func (h *Host) Core() rules.Core { return h.core }

// Machine is what the host steps: the core, or what is wrapped around it.
func (h *Host) Machine() core.Machine { return h.machine }

// Marks is how many inputs the core has been given, and how many of these are durable; 0 and 0 if nothing is
// remembered.
func (h *Host) Marks() (given, durable uint64) {
	if h.journal == nil {
		return 0, 0
	}
	return h.journal.given, h.journal.durable
}

// Wrap puts something around the core: an attack, or a test. What was restored has been restored before.
func (h *Host) Wrap(wrap func(core.Machine) core.Machine) { h.machine = wrap(h.machine) }

// Deadline is when Wake wants to be called; clock.Never if nothing is due.
func (h *Host) Deadline() clock.Instant {
	return min(h.machine.Deadline(), h.journal.deadline(), h.end.due())
}

// Wake lets time pass.
func (h *Host) Wake(now clock.Instant) {
	if h.machine.Deadline() <= now {
		h.Step(now, core.Tick)
		return
	}
	h.begin(now)
}

// Step gives the core an input that no peer has brought.
func (h *Host) Step(now clock.Instant, in core.Input) { h.step(now, in, 0) }

// Own gives the core a signed message of its own; of is the message as the core gave it out.
func (h *Host) Own(now clock.Instant, env *wire.Envelope, of wire.Message) {
	h.take(now, core.Input{Message: env}, 0, h.journal.returned(of))
}

// Hear gives the core a message that a peer has brought, whoever has signed it; false if it is not taken, because the
// peer has filled its share of the log.
func (h *Host) Hear(now clock.Instant, env *wire.Envelope, by group.ID) bool {
	h.begin(now)
	if h.journal.refuses(by, &h.out) {
		return false
	}
	h.step(now, core.Input{Message: env}, by)
	return true
}

// begin forgets the last output once it has been seen.
func (h *Host) begin(now clock.Instant) {
	if late := now.Sub(max(h.machine.Deadline(), h.now)); late > h.timing.Suspect.Check {
		h.journal.stood(late)
	}
	h.now = max(h.now, now)
	if h.flushed {
		h.out.Reset()
		h.out = Output{Output: h.out.Output}
		h.flushed = false
	}
}

func (h *Host) step(now clock.Instant, in core.Input, by group.ID) { h.take(now, in, by, nil) }

// take gives the core an input, which is a signed message of its own if own is set.
func (h *Host) take(now clock.Instant, in core.Input, by group.ID, own *effect.Draft) {
	h.begin(now)
	if in.Done != nil {
		h.journal.did(&in.Done.Job)
	}
	b := h.before()
	h.out.Met = 0
	events, diverged, stable := len(h.out.Events), h.out.Diverged, h.out.Stable
	h.machine.Step(h.now, in, &h.out.Output)
	h.remember(in, b, by, own)
	h.observe(in.Message)
	h.out.Refused = h.believe(h.out.Refused, b.refused)
	h.deliver(b.deliver)
	if s := h.out.Stable; s != nil {
		h.end.stable = s
	}
	if h.compareStep(in, diverged); h.out.Stable != stable {
		h.compareStable(h.out.Stable)
	}
	h.recordSuspicions(h.out.Events[events:])
	h.watchGap(in.Message)
	h.closeGap()
}

// deliver processes the deliveries of the output from an index on.
func (h *Host) deliver(from int) {
	h.out.Deliver = h.finish(h.out.Deliver, from)
	for i := from; i < len(h.out.Deliver); i++ {
		h.ordered.Observe(h.now, h.out.Deliver[i].Time)
		h.executed(&h.out.Deliver[i])
	}
}

// executed decides whether the checkpoint that is due after an ordinal is made, and takes the image of the core that
// belongs to it. The core is as it was after that ordinal, for it executes no more in the same step.
func (h *Host) executed(d *effect.Delivery) {
	switch {
	case d.Jump != nil: // the state is here already, so the log may begin with an image of this core
		h.out.Abandoned = h.scheduler.jump(d.Ordinal)
		h.journal.unkept(h.out.Abandoned)
		h.journal.jumped(d.Ordinal)
		if h.journal != nil {
			h.image(d.Ordinal)
			h.journal.kept(d.Ordinal)
		}
	case d.State != nil:
		h.scheduler.answer(h.votes().Answered())
		ok := d.Ordinal == h.end.Cut
		if ok {
			h.out.Abandoned = h.scheduler.only(d.Ordinal)
		} else if ok, h.out.Abandoned = h.scheduler.due(h.now, d.Ordinal); !ok {
			d.State = nil
			return
		}
		h.journal.abandoned(h.out.Abandoned)
		h.unstable.add(h.now, d.Ordinal, true)
		if h.journal.wantsImage() {
			h.image(d.Ordinal)
		}
	}
}

// without is updates less those that the core refused because their time has gone: whoever repeats these must not fill
// the log. Of others that it refused it may have taken one of the same number in the same step.
func without(updates []wire.Update, refused []effect.Refusal) []wire.Update {
	if len(refused) == 0 || len(updates) == 0 {
		return updates
	}
	return slices.DeleteFunc(slices.Clone(updates), func(u wire.Update) bool {
		return slices.ContainsFunc(refused, func(r effect.Refusal) bool {
			return r.Client == u.Client && r.Seq == u.Seq && (r.Why == effect.Duplicate || r.Why == effect.Expired)
		})
	})
}

// Flush is what is to happen because of all calls since the last Flush. It is valid until the next call.
func (h *Host) Flush(now clock.Instant) *Output {
	h.begin(now)
	h.agreeOnCut()
	h.leave()
	h.countVotes()
	if h.journal != nil {
		h.relieve()
		h.journal.flush(h.now, &h.out)
		h.reserve(h.out.Write)
	}
	h.flushed = true
	return &h.out
}

// SetLoad tells the core how busy the application is. The frozen cores do not ration its time.
func (h *Host) SetLoad(load clock.Load) {
	if c, ok := h.core.(*core.Replica); ok {
		c.SetLoad(load)
	}
}

// Held is how many messages wait for the disk before they may leave.
func (h *Host) Held() int { return h.journal.held() }

// Congested reports whether the disk is so far behind that the core should be given nothing new.
func (h *Host) Congested() bool { return h.journal.congested() }

// Needed is the ordinals of checkpoints that a start would go on from: they must not be removed, whatever became stable
// since.
func (h *Host) Needed() []uint64 { return h.journal.needed() }

// CheckpointWritten says that the checkpoint of an ordinal is on disk. The core votes for it, if it was due or others
// need it.
func (h *Host) CheckpointWritten(now clock.Instant, ordinal uint64, digest wire.Digest) {
	h.begin(now)
	quiet := h.scheduler.made(ordinal)
	h.journal.kept(ordinal)
	h.end.ended(h.now, ordinal, true)
	h.unstable.ended(h.now, ordinal)
	if !quiet {
		h.step(now, core.Input{Checkpointed: &core.Checkpointed{Ordinal: ordinal, Digest: digest}}, 0)
		h.compareOwn(wire.Checkpoint{Ordinal: ordinal, Digest: digest})
	}
}

// Fetched says that the state of a checkpoint of others is here and on disk. If the core goes on after it, it votes for
// it too: its state can be had from this replica as well.
func (h *Host) Fetched(now clock.Instant, state *effect.State, digest wire.Digest) {
	if state.Begins > h.cfg.Core.Epoch {
		h.begin(now)
		h.skip(state, digest)
		return
	}
	if h.end.Decided != 0 && state.Ordinal >= h.end.Decided {
		return // an unscheduled checkpoint of an earlier release; installing it would move the cut
	}
	h.Step(now, core.Input{Restored: state})
	if executed, _, _ := h.core.Progress(); executed == state.Ordinal {
		h.step(now, core.Input{Checkpointed: &core.Checkpointed{Ordinal: state.Ordinal, Digest: digest}}, 0)
	}
}

// CheckpointFailed says that the checkpoint of an ordinal will not be made.
func (h *Host) CheckpointFailed(now clock.Instant, ordinal uint64) {
	h.begin(now)
	h.scheduler.failed(h.now, ordinal)
	h.journal.unkept(ordinal)
	h.end.ended(h.now, ordinal, false)
	h.unstable.ended(h.now, ordinal)
}

// Learned says that a change is here that may have been missing: with it the checkpoint of the cut can be made.
func (h *Host) Learned(now clock.Instant) {
	h.begin(now)
	h.end.again = min(h.end.again, h.now)
}
