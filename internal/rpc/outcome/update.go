package outcome

import (
	"cmp"
	"slices"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// State is what a client knows about an update.
type State uint8

// The states. Those from Answered on are final.
const (
	Unsent   State = iota // this call has given it to no replica
	InFlight              // a replica may introduce it
	Refused               // all copies were refused for overload, so only a Byzantine replica can hold one
	Settling              // its number is spent, and the remaining replicas have a limited time to say more

	Answered // executed, and f+1 replicas agree on the result
	Lost     // its number was executed, but the result is not available; see Identified
	Disputed // executed, but correct replicas have different results
	Excluded // never executed: another update has its number, or the number expired unused
	Expired  // its number is refused, and it may have been executed
	Rejected // refused for a reason that can end, after which a Byzantine replica could introduce it
)

// Final reports whether no further event changes the state.
func (s State) Final() bool { return s >= Answered }

// Group describes the replicas whose statements count.
type Group struct {
	N, F int
}

// Source describes the connection on which a statement arrived.
type Source struct {
	Replica group.ID
	Epoch   uint32
	Passed  uint64 // the last ordinal reported on it before the update had a number; 0 if none was
}

// Update is the state machine of one update under one number. Its inputs are the copies that the client sends, and the
// statements of replicas.
type Update struct {
	Identity
	// Earlier is the position that the client had before it lost its connections, as it does when an epoch ends. It
	// replaces a zero Born for the refusals of later epochs.
	Earlier Position
	Owned   bool // no other update can have its number

	state    State
	why      clientwire.Why // of Rejected
	stray    bool           // a copy exists that no refusal can account for
	unsure   group.Set      // replicas that have not refused the last copy that they were sent
	voted    group.Set      // replicas whose reply was counted
	named    group.Set      // replicas whose statement names the payload
	excluded group.Set      // replicas whose statement excludes the update
	doubted  group.Set      // those of excluded that may have executed this very update, at a reused ordinal
	taken    group.Set      // replicas that say that the number was executed
	bounded  group.Set      // replicas whose refusal has an ordinal; others may know a lower one
	first    vote           // the result of the first counted reply
	agreed   group.Set      // the replicas that made it Answered
	dissent  *dissent       // nil until it is needed
}

// dissent holds the statements that an update without faults or overload never gets.
type dissent struct {
	votes    []vote // results other than the first
	refusals [clientwire.Unavailable + 1]group.Set
}

func (u *Update) ensureDissent() *dissent {
	if u.dissent == nil {
		u.dissent = new(dissent)
	}
	return u.dissent
}

// refusers returns the replicas that have refused the update for a reason.
func (u *Update) refusers(why clientwire.Why) group.Set {
	if u.dissent == nil {
		return 0
	}
	return u.dissent.refusals[why]
}

// vote is one result. Only its digest is kept, so Byzantine replicas cannot make the client hold large results.
type vote struct {
	content wire.Digest
	by      group.Set
}

// State returns the current state.
func (u *Update) State() State { return u.state }

// Resume declares that an earlier call may have sent the update, at an unknown time.
func (u *Update) Resume() { u.stray, u.Born, u.Earlier = true, Position{}, Position{} }

// Send records that a replica gets a copy.
func (u *Update) Send(to group.ID) {
	u.stray = u.stray || u.unsure.Has(to) // if it refuses this copy, it may still have the previous one
	if u.unsure = u.unsure.With(to); u.state == Unsent || u.state == Refused {
		u.state = InFlight
	}
}

// Wants reports whether a reply of this replica would count.
func (u *Update) Wants(from group.ID) bool {
	return !u.state.Final() && !u.voted.Union(u.excluded).Has(from)
}

// Reply counts a replica's first reply, whose content has the given digest. If the state becomes Answered, r has the
// result. Replies that do not name the payload count only if a correct replica sends such replies.
func (u *Update) Reply(g Group, source Source, r *clientwire.Reply, content wire.Digest) {
	from := source.Replica
	if !u.Wants(from) {
		return
	}
	defer u.decide(g)
	u.taken = u.taken.With(from)
	if (Use{r.Payload, r.Epoch, r.Ordinal + 1}).Excludes(u.Identity) {
		u.exclude(source, r.Payload, r.Ordinal)
		return
	}
	if u.voted = u.voted.With(from); r.Payload == u.Payload {
		u.named = u.named.With(from)
	}
	by := u.count(from, content)
	if named := by.Intersect(u.named); named.Len() > g.F {
		u.state, u.agreed = Answered, named
	} else if by.Len() > g.F && u.voted.Minus(u.named).Len() > g.F {
		u.state, u.agreed = Answered, by
	}
}

// exclude counts a statement that excludes the update: by the executed payload, or by the last ordinal that can have
// used the number. Replicas that are all restored from copies reuse ordinals without knowing it, so that ordinal is
// proof only if the same connection had passed it before the update existed.
func (u *Update) exclude(source Source, executed wire.Digest, last uint64) {
	u.excluded = u.excluded.With(source.Replica)
	if last > source.Passed && !(Use{Payload: executed}).Excludes(u.Identity) {
		u.doubted = u.doubted.With(source.Replica)
	}
}

// SuggestsRollback reports whether the update has no result, and may have been executed before its position.
func (u *Update) SuggestsRollback() bool {
	return u.state >= Settling && u.state != Answered && u.doubted != 0
}

// count adds a vote for a result, and returns all replicas that have voted for it.
func (u *Update) count(from group.ID, content wire.Digest) group.Set {
	v := &u.first
	if v.by != 0 && v.content != content {
		d := u.ensureDissent()
		i := slices.IndexFunc(d.votes, func(v vote) bool { return v.content == content })
		if i < 0 {
			i, d.votes = len(d.votes), append(d.votes, vote{})
		}
		v = &d.votes[i]
	}
	*v = vote{content, v.by.With(from)}
	return v.by
}

// Refuse counts a replica's refusal, and reports whether it is new.
func (u *Update) Refuse(g Group, source Source, f clientwire.Refused) bool {
	from, epoch, id := source.Replica, source.Epoch, u.Identity
	if epoch > u.Earlier.Epoch {
		id.Born = cmp.Or(id.Born, u.Earlier)
	}
	excludes := Use{f.Payload, cmp.Or(f.Since, epoch), f.Before}.Excludes(id) && !u.excluded.Has(from)
	if u.state.Final() || u.refusers(f.Why).Has(from) && !excludes {
		return false
	}
	if u.ensureDissent().refusals[f.Why] = u.refusers(f.Why).With(from); excludes {
		u.exclude(source, f.Payload, f.Before-1)
	}
	if f.Before != 0 {
		u.bounded = u.bounded.With(from)
	}
	if f.Payload == u.Payload {
		u.named = u.named.With(from)
	}
	if f.Why == clientwire.Duplicate || f.Payload != (wire.Digest{}) {
		u.taken = u.taken.With(from)
	}
	switch f.Why {
	case clientwire.Overloaded, clientwire.Closing:
		u.unsure = u.unsure.Without(from)
	case clientwire.Oversized, clientwire.BadSignature, clientwire.NotClient, clientwire.Unavailable:
		if u.refusers(f.Why).Len() > g.F {
			u.state, u.why = Rejected, f.Why
		}
	}
	u.decide(g)
	return true
}

// decide makes the transitions that follow from all statements together.
func (u *Update) decide(g Group) {
	expired := u.refusers(clientwire.Expired).Union(u.excluded)
	switch {
	case u.state.Final():
	case u.excluded.Minus(u.doubted).Len() > g.F:
		u.state = Excluded
	case u.refusers(clientwire.ResultLost).Minus(u.excluded).Len() > g.F:
		u.state = Lost
	case u.most()+g.N-u.voted.Len() <= g.F: // whatever the others will say
		u.state = Disputed
	case expired.Len() > g.F && (u.excluded.Union(u.bounded) == 0 || expired.Len() == g.N):
		u.state = Expired
	case expired.Union(u.withoutResult()).Len() > g.F, u.Differ(g):
		u.state = Settling
	}
}

// Settle ends the state Settling, when its time is over.
func (u *Update) Settle(g Group) {
	switch {
	case u.state != Settling:
	case u.Differ(g):
		u.state = Disputed
	case u.voted.Union(u.withoutResult()).Len() > g.F && (u.Owned || u.excluded == 0):
		u.state = Lost
	default:
		u.state = Expired
	}
}

// AllBusy reports whether f+1 replicas and all reachable ones are busy.
func (u *Update) AllBusy(g Group, reachable group.Set) bool {
	return u.Busy().Len() > g.F && reachable.Minus(u.Busy()) == 0
}

// Exhaust enters the state Refused, and reports that, if AllBusy holds and every copy was refused.
func (u *Update) Exhaust(g Group, reachable group.Set) bool {
	if u.state != InFlight || !u.AllBusy(g, reachable) || u.unsure != 0 || u.stray {
		return false
	}
	u.state = Refused
	return true
}

// Retry forgets which replicas were busy.
func (u *Update) Retry() {
	if d := u.dissent; d != nil {
		d.refusals[clientwire.Overloaded], d.refusals[clientwire.Closing] = 0, 0
	}
}

// Reconfigure forgets all statements, because other replicas may have their IDs now.
func (u *Update) Reconfigure() {
	if !u.state.Final() {
		*u = Update{Identity: u.Identity, Owned: u.Owned, Earlier: u.Earlier, state: min(u.state, InFlight),
			stray: u.stray || u.unsure != 0}
	}
}

// Agreed returns the replicas whose replies made the update Answered, and whether all of these name its payload.
func (u *Update) Agreed() (replicas group.Set, named bool) {
	return u.agreed, u.agreed.Minus(u.named) == 0
}

// Identified reports whether the update that was executed under the number is known to be this one.
func (u *Update) Identified(g Group) bool { return u.Owned || u.named.Len() > g.F }

// Taken reports whether f+1 replicas have said that the number was executed, with any payload.
func (u *Update) Taken(f int) bool { return u.taken.Len() > f }

// Why returns the reason for the state Rejected.
func (u *Update) Why() clientwire.Why { return u.why }

// Differ reports whether two correct replicas have returned different results.
func (u *Update) Differ(g Group) bool { return u.voted.Len()-u.most() > g.F }

// Unsure returns the replicas that have not refused their last copy for overload.
func (u *Update) Unsure() group.Set { return u.unsure }

// Voted returns the replicas whose reply was counted.
func (u *Update) Voted() group.Set { return u.voted }

// Spent returns the replicas that have executed the number, or have excluded the update.
func (u *Update) Spent() group.Set { return u.voted.Union(u.withoutResult()).Union(u.excluded) }

// Overloaded returns the replicas that have refused the update for overload since the last Retry.
func (u *Update) Overloaded() group.Set { return u.refusers(clientwire.Overloaded) }

// Busy returns the replicas that are Overloaded or stopping.
func (u *Update) Busy() group.Set { return u.Overloaded().Union(u.refusers(clientwire.Closing)) }

// withoutResult returns the replicas that say that they have executed the update, and have not sent a result.
func (u *Update) withoutResult() group.Set {
	return u.refusers(clientwire.Duplicate).Union(u.refusers(clientwire.ResultLost)).Minus(u.voted).Minus(u.excluded)
}

// most returns the number of votes for the most frequent result.
func (u *Update) most() (count int) {
	if u.dissent != nil {
		for _, v := range u.dissent.votes {
			count = max(count, v.by.Len())
		}
	}
	return max(count, u.first.by.Len())
}
