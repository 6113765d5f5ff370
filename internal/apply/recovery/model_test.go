package recovery

import (
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/state/transfer"
)

// This file models the surroundings of a Machine: the stream, the fetcher, the spool, the epochs and the application.

// mostOrdinals limits the model's stream. Each ordinal can have a checkpoint.
const mostOrdinals = 4

// profile is a kind of application.
type profile uint8

const (
	snapshotter profile = iota
	database
	process // with snapshots
	transferrer
	plain
)

// quality is what the model knows about the application's state, independently of the Machine.
type quality uint8

const (
	streamed quality = iota // the stream has led to it
	proved                  // it equals the checkpoint model.proof, and has yet to return to the stream
	unproved                // a replay has led to it
	lost                    // it is intact, but older than the application's position
	damaged
)

// model is one state of a replica.
type model struct {
	machine   Machine
	trust     Trust
	app       Application
	epoch     Epoch
	stream    Range
	transfers Transfers
	leased    [mostOrdinals + 1]bool
	changed   uint64

	profile  profile
	end      uint64 // the last ordinal that the cluster executes
	fetching transfer.Target
	offered  uint64          // the core is about to jump there
	base     transfer.Target // of a spool that is confirming
	fork     uint64          // the first ordinal whose checkpoint a forced reconfiguration has changed; 0 if none has
	faults   int             // how many more may happen
	crossed  bool            // an epoch has ended during the call

	// The invariants compare the machine with these.
	at      uint64
	quality quality
	proof   transfer.Target
	doomed  doom
	setback bool // something other than load or an epoch change has happened
}

// doom says whether the model's state is condemned.
type doom uint8

const (
	spared    doom = iota
	doomed         // no Install of a checkpoint has begun since
	replacing      // the Install in progress has begun since
)

// cause classifies a step of the model.
type cause uint8

const (
	helpful cause = iota // it happens eventually
	load                 // it may happen at any time
	fault                // it may happen model.faults times
)

// A stepper takes each possible step, as a change to a copy of the model.
type stepper func(name string, c cause, change func(*model))

func (w *model) checkpoint(ordinal uint64) transfer.Target {
	if ordinal == 0 {
		return transfer.Target{}
	} else if w.fork != 0 && ordinal >= w.fork {
		return transfer.Target{Ordinal: ordinal, Digest: others}
	}
	return ownAt(ordinal)
}

// facts fills f, and reuses its memory.
func (w *model) facts(f *Facts) *Facts {
	*f = Facts{Trust: w.trust, Application: w.app, Epoch: w.epoch, Stream: w.stream, Transfers: w.transfers,
		Leased: f.Leased[:0], Changed: w.changed}
	for ordinal, leased := range w.leased {
		if leased {
			f.Leased = append(f.Leased, w.checkpoint(uint64(ordinal)))
		}
	}
	return f
}

// front is the newest ordinal that the replica knows of.
func (w *model) front() uint64 { return max(w.stream.Last, w.offered, w.transfers.CoreNeeds.Ordinal) }

// settle derives the fetcher's report, ends leases as an Applier does, and forgets what no later step reads.
func (w *model) settle(f *Facts) {
	t := &w.transfers
	t.Fetching, t.Head, t.Spool.Known = w.fetching.Ordinal, transfer.Target{}, 0
	if w.app.Way == app.EnginesWay {
		t.Head = w.fetching
	}
	if t.Spool.Phase == SpoolRunning {
		t.Spool.Known = w.front()
	}
	if w.leased != [len(w.leased)]bool{} {
		spare := w.facts(f).Usable().Ordinal
		if phase, _ := w.machine.next(f); phase == Following || phase == Failed {
			spare = 0
		}
		for ordinal := range w.stream.Last + 1 {
			w.leased[ordinal] = w.leased[ordinal] && ordinal == spare
		}
	}
	w.machine.pace = pace{}
	if w.machine.call.Kind == None {
		w.machine.began, w.crossed = Trust{}, false
	}
	if w.machine.source != fromSpool && w.machine.source != matched {
		w.machine.goal, w.machine.descent = transfer.Target{}, 0
	}
	w.trust.borrowed, w.epoch.Peers = 0, w.epoch.Peers && w.app.State != Current
}

// clusterSteps are those of the core and the peers.
func (w *model) clusterSteps(p *Plan, step stepper) {
	front, last := w.front(), w.stream.Last
	if !w.epoch.Peers && w.app.State != Current {
		step("peers answer", helpful, func(w *model) { w.epoch.Peers = true })
	}
	if front == last && last < w.end && w.offered == 0 {
		step("core executes", helpful, func(w *model) { w.stream.Last++ })
	}
	if w.offered != 0 {
		step("core jumps", helpful, func(w *model) {
			if w.offered > last {
				w.stream = Range{w.offered, w.offered}
			}
			w.leased[w.offered] = w.leased[w.offered] || w.offered > last || p.Phase != Following
			w.offered = 0
		})
	}
	if w.epoch.Newest[Agreed].Ordinal < front {
		c := load
		if p.AskCheckpoint { // an idle cluster makes no other
			c = helpful
		}
		step("quorum votes", c, func(w *model) { w.epoch.Newest[Agreed] = w.checkpoint(front) })
	}
	if front < w.end && w.offered == 0 {
		step("core falls behind", load, func(w *model) { w.transfers.CoreNeeds = w.checkpoint(front + 1) })
	}
	if w.stream.First < last && (!p.Streams || p.After < last) {
		step("stream overflows", load, func(w *model) { w.stream.First = last })
	}
}

// fetcherSteps carry out a Transfer.
func (w *model) fetcherSteps(t *Transfer, step stepper) {
	spool := &w.transfers.Spool
	switch t.Spool {
	case StartSpool:
		step("spool starts", helpful, func(w *model) {
			w.transfers.Spool = Spool{Phase: SpoolWaiting, Base: w.fetching}
		})
		return
	case DropSpool, FinishSpool:
		step("spool ends", helpful, func(w *model) { w.transfers.Spool = Spool{Base: spool.Base} })
		return
	}
	switch spool.Phase {
	case SpoolWaiting:
		step("spool connects", helpful, func(w *model) { w.transfers.Spool.Phase = SpoolRunning })
	case SpoolConfirming:
		step("spool is confirmed or refuted", helpful, func(w *model) {
			valid := w.base == w.checkpoint(w.base.Ordinal)
			w.transfers.Spool = Spool{Phase: SpoolRunning, Base: w.base, Stored: spool.Stored && valid}
			if w.fork != 0 {
				w.transfers.Spool.Phase = SpoolFailed
			}
			w.base = transfer.Target{}
		})
	case SpoolRunning:
		step("spool fails", fault, func(w *model) { w.transfers.Spool.Phase = SpoolFailed })
	}
	idle, other := w.fetching.Ordinal == 0, w.fetching != t.Fetch
	switch {
	case idle && t.First.Ordinal != 0:
		step("transfer of the base starts", helpful, func(w *model) { w.fetching = t.First })
	case other && (idle || t.Fetch.Ordinal == 0 || t.Hold == transfer.Assembling):
		step("transfer is redirected", helpful, func(w *model) { w.fetching = t.Fetch })
	case !idle && t.Hold != transfer.Assembling:
		step("transfer ends", helpful, (*model).fetched)
		if other {
			step("peers remove the checkpoint", fault, func(w *model) { w.fetching = t.Fetch })
		}
	}
}

func (w *model) fetched() {
	t, f := w.fetching, &w.transfers
	w.fetching, w.leased[t.Ordinal] = transfer.Target{}, true
	f.Spool.Stored = f.Spool.Stored || f.Spool.Phase != NoSpool && f.Spool.Base == t
	if f.CoreNeeds.Ordinal != 0 && t.Ordinal > w.stream.Last {
		w.offered, f.CoreNeeds = t.Ordinal, transfer.Target{}
	}
}

// The faults that are no setbacks.
const (
	epochChange = "epoch changes"
	attestation = "f+1 replicas vote"
)

// faultSteps are the faults that need no call.
func (w *model) faultSteps(step stepper) {
	front, last, idle := w.front(), w.stream.Last, w.machine.call.Kind == None
	if front > 0 {
		step(epochChange, fault, (*model).changeEpoch)
	}
	if w.app.Way != app.EnginesWay {
		return
	}
	if last > 0 && front == last && w.fork == 0 {
		step("operators force a change", fault, func(w *model) {
			w.fork = last
			w.changeEpoch()
			w.epoch.Newest[Named], w.epoch.Newest[Agreed] = w.epoch.Newest[Agreed], transfer.Target{}
			w.trust.Force(transfer.Target{Ordinal: last})
			w.doomed, w.leased = doomed, [len(w.leased)]bool{}
		})
	}
	if last > 0 {
		step("state is condemned", fault, func(w *model) {
			w.trust.Condemn()
			w.doomed, w.leased = doomed, [len(w.leased)]bool{}
		})
		step("state is outvoted", fault, func(w *model) { w.trust.Dissent(ownAt(1), true) })
	}
	if w.epoch.Newest[Agreed].Ordinal < last && w.epoch.Newest[Named].Ordinal < last {
		step(attestation, fault, func(w *model) { w.epoch.Newest[Attested] = w.checkpoint(last) })
	}
	if w.app.State == Ahead && last > 0 && idle {
		step("survivor is sealed", fault, func(w *model) { w.epoch.Peers, w.epoch.SealAt = true, last })
	}
	if w.profile == process && idle && w.app.State != Unknown {
		step("process detaches", fault, func(w *model) { w.app.Detached = true })
		step("process returns without a state", fault, (*model).loseState)
	}
}

func (w *model) changeEpoch() {
	front, last := w.front(), w.stream.Last
	w.epoch = Epoch{Number: w.epoch.Number + 1, Entered: last}
	w.epoch.Newest[Agreed] = w.checkpoint(front)
	w.fetching, w.offered, w.crossed = transfer.Target{}, 0, true
	if front == last {
		w.epoch.Began, w.offered = last, last
	} else {
		w.transfers.CoreNeeds = w.checkpoint(front)
	}
	clear(w.leased[last+1:])
	if s := &w.transfers.Spool; s.Phase == NoSpool {
		*s = Spool{}
	} else if s.Phase != SpoolConfirming {
		w.base, *s = s.Base, Spool{Phase: SpoolConfirming, Stored: s.Stored}
	}
}

func (w *model) loseState() {
	w.app.State, w.app.Stored, w.quality = Invalid, 0, max(w.quality, lost)
	if w.profile == database {
		w.app.State = Unknown
	}
}

// callSteps begin the planned call, or end the one in progress with each outcome that it can have.
func (w *model) callSteps(p *Plan, f *Facts, step stepper, reached func(Kind, Outcome)) {
	c := w.machine.call
	if w.app.Detached {
		step("process attaches", helpful, func(w *model) { w.app.Detached = false })
	} else if p.Call.Kind != None && (p.Call.Kind != Apply || w.at < w.stream.Last) {
		step("call begins", helpful, func(w *model) { w.begin(p.Call, f) })
	}
	end := func(o Outcome, why cause, effect func(*model)) {
		step(outcomeNames[o], why, func(w *model) {
			reached(c.Kind, o)
			effect(w)
			w.doomed = min(w.doomed, doomed)
			at := w.at
			if o == Changed {
				at = max(w.at, c.Target.Ordinal) + 1
			}
			w.machine.Done(o, at, w.facts(f))
			w.trust, w.changed = f.Trust, f.Changed
		})
	}
	if c.Kind == None {
		return
	}
	restores := c.Kind == InstallBase || c.Kind == Install && c.Mode != Present && c.Target.Digest != [32]byte{}
	damage := func(w *model) { w.quality = damaged }
	spool, phase := c.Kind >= InstallBase, w.transfers.Spool.Phase
	switch {
	case c.Kind == Open:
		for _, found := range w.foundStates() {
			end(Succeeded, helpful, func(w *model) { w.app.State, w.app.Stored = found.State, found.Stored })
		}
	case spool && w.crossed && c.Kind != InstallBase:
		end(Interrupted, helpful, func(*model) {})
	case c.Kind == Match && w.fetching != c.Target, c.Kind == Replay && phase == NoSpool:
		end(SpoolBroke, helpful, func(*model) {})
	default:
		end(Succeeded, helpful, func(w *model) { w.succeed(c) })
	}
	if c.Kind == InstallBase && w.crossed {
		end(Interrupted, load, func(*model) {})
	}
	if c.Kind == InstallBase {
		end(SpoolBroke, fault, damage)
	} else if spool {
		end(SpoolBroke, fault, func(*model) {})
	}
	if c.Kind == Install && restores && w.app.Way == app.EnginesWay {
		end(Incomplete, fault, func(w *model) { damage(w); w.leased[c.Target.Ordinal] = false })
	}
	if c.Kind == Apply && w.app.State != Transferring || c.Kind == Install && w.profile == plain {
		end(Changed, fault, damage)
	}
	if c.Kind == Match {
		end(Differed, fault, damage)
	}
	if c.Kind != Open && (w.profile == database || w.profile == process && (c.Kind == Apply || c.Kind == Replay)) {
		end(Reopened, fault, (*model).loseState)
	}
	end(Crashed, fault, damage)
}

// foundStates returns what an application can report when it is opened.
func (w *model) foundStates() []Application {
	switch {
	case w.profile == transferrer:
		return []Application{{State: Current}, {State: Transferring}, {State: Ahead, Stored: 2}}
	case w.profile == process:
		return []Application{{State: Current}, {State: Invalid}, {State: Ahead, Stored: 2}}
	case w.at > 1: // a database has lost its last transactions
		return []Application{{State: Invalid}, {State: Ahead, Stored: w.at - 1}}
	}
	return []Application{{State: Blank}}
}

func (w *model) begin(c Call, f *Facts) {
	w.machine.Begin(c, w.facts(f))
	w.trust = f.Trust
	if c.Kind == Install && c.Target.Ordinal != 0 && w.doomed == doomed {
		w.doomed = replacing
	}
}

// succeed does to the application what its driver does in a call.
func (w *model) succeed(c Call) {
	a := &w.app
	switch c.Kind {
	case Apply:
		w.at++
		if a.State == Transferring || a.Stored == w.at {
			a.State, a.Stored = Current, 0
		}
	case Replay:
		w.at, w.quality, w.proof = w.at+1, unproved, transfer.Target{}
	case Match:
		w.quality, w.proof = proved, c.Target
	case InstallBase:
		w.at, w.quality, w.proof, a.State, a.Stored = c.Target.Ordinal, proved, c.Target, Current, 0
	case Install:
		w.at, w.quality, w.proof = c.Target.Ordinal, streamed, transfer.Target{}
		switch {
		case c.Mode == Continue && a.Stored > w.at:
		case a.Way == app.OwnWay && a.Stored < w.at:
			a.State, a.Stored = Transferring, 0
		default:
			a.State, a.Stored = Current, 0
		}
		if w.doomed == replacing {
			w.doomed = spared
		}
	}
}
