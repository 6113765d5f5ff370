package world

import (
	"bytes"
	"slices"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/kernel"
)

// history is the one order that all correct replicas must deliver. The first of them to reach an ordinal makes it known
// which proposal was ordered; what then has to be delivered is computed here, from that proposal and from the requests that
// have certificates, and every replica's delivery is compared with it.
type history struct {
	*promises
	table    table
	executed wire.Vector
	chain    app.Chain                  // of all records
	ordinals []decided                  // of ordinal 1, 2, 3 …
	done     map[check.UpdateKey]uint64 // ordinal at which an update took effect
	settled  map[check.UpdateKey]bool   // took effect, or was ordered and dropped
	crowded  map[updateOf]bool          // was ordered, and its origin had no room for it
	offered  map[offer]bool             // what clients submitted, and where
	at       []uint64                   // by replica: the last ordinal that it delivered
	asked    group.Set                  // replicas whose applications asked for a transfer point
	// by replica: ordered time of the last transfer point that took effect, 0 if none did
	marked []int64
	honest func(group.ID) bool
	// The execution rules, stated independently of the host.
	certificates map[string]bool // payloads that have no effect in a fast-path request
	earliestMark int64           // time that a transfer point at ordered time 0 is remembered with
	silent       []wire.ClientID // keys whose updates are not delivered

	learnt int // ordinals that replicas executed from what others told
}

// decided is one ordinal of the history.
type decided struct {
	proposal wire.Digest // zero: no-op
	delivery effect.Delivery
	line     wire.Vector       // what it and everything before it make eligible
	named    []*requestVariant // the requests that its proposal brought
	chain    [32]byte
	records  []app.Record
	results  [][]byte // by record, of the first replica that had one; nil if none had
	state    []byte   // of the core, if a checkpoint was due; of the first replica that reached it
}

// updateOf is an update as one replica introduced it.
type updateOf struct {
	origin group.ID
	check.UpdateKey
}

// offer is one update as a client submitted it to one replica.
type offer struct {
	to      group.ID
	client  wire.ClientID
	seq     uint64
	payload string
}

func newHistory(p *promises, t table) *history {
	n := p.group.N()
	h := &history{
		promises: p, table: t, executed: make(wire.Vector, n),
		done: map[check.UpdateKey]uint64{}, settled: map[check.UpdateKey]bool{}, crowded: map[updateOf]bool{},
		offered: map[offer]bool{},
		at:      make([]uint64, n), marked: make([]int64, n),
	}
	p.views.line = h.lineAt
	return h
}

// lineAt is what an ordinal of the history and everything before it make eligible; false if it is not known yet.
func (h *history) lineAt(ordinal uint64) (wire.Vector, bool) {
	switch {
	case ordinal == 0:
		return make(wire.Vector, h.group.N()), true
	case ordinal > uint64(len(h.ordinals)):
		return nil, false
	}
	return h.ordinals[ordinal-1].line, true
}

// submitted notes what a client hands to a replica.
func (h *history) submitted(to group.ID, u *wire.Update) {
	h.offered[offer{to, u.Client, u.Seq, string(u.Payload)}] = true
}

// deliver checks what a correct replica hands to its application and returns the records of it.
func (h *history) deliver(who group.ID, d *effect.Delivery, latest int64) *decided {
	if d.Ordinal != h.at[who.Index()]+1 {
		h.fail("%s delivers ordinal %d after ordinal %d", who, d.Ordinal, h.at[who.Index()])
		return nil
	}
	h.at[who.Index()], h.views.by[who.Index()].delivered = d.Ordinal, d.Ordinal
	v, normal, ok := h.ordered(who, d.Ordinal)
	if !ok || v != nil && v.msg == nil || h.vouched(who, d.Ordinal) && d.Ordinal <= uint64(len(h.ordinals)) && !h.ready(who, d.Ordinal) {
		o := h.learned(who, d)
		if o != nil {
			h.compare(who, d, &o.delivery)
		}
		return o
	}
	if d.Ordinal == uint64(len(h.ordinals))+1 && !h.decide(v, normal, d, latest) {
		return nil
	}
	o, digest := &h.ordinals[d.Ordinal-1], wire.Digest{}
	if v != nil {
		digest = v.digest
	}
	if o.proposal != digest {
		h.fail("ordinal %d: %s executes proposal %s, another replica executed %s", d.Ordinal, who, digest, o.proposal)
		return nil
	}
	for _, v := range o.named {
		v.learned = v.learned.With(who)
	}
	h.compare(who, d, &o.delivery)
	if d.State != nil {
		h.state(who, d.State)
	}
	return o
}

// decide computes the next ordinal of the history from the proposal that was ordered, nil for a no-op. latest is the highest
// correct clock.
func (h *history) decide(v *proposalVariant, normal bool, d *effect.Delivery, latest int64) bool {
	var offers []*wire.Envelope
	var eligible wire.Vector
	next, ok := decided{}, false
	if v != nil {
		eligible, offers = h.extend(h.executed, v.msg)
		next.proposal = v.digest
	}
	if next.named, ok = h.name(offers); !ok {
		return false
	}
	if normal && !h.views.rebound(d.Ordinal) && !slices.Equal(v.msg.Base, h.executed) {
		h.fail("ordinal %d is ordered with a base that the ordinal before it did not make eligible", d.Ordinal)
		return false
	}
	if want := h.orderedTime(v); d.Time != want {
		h.fail("ordinal %d has the timestamp %d, but its rows give %d", d.Ordinal, d.Time, want)
		return false
	}
	if d.Time > latest {
		h.fail("the timestamp of ordinal %d is %d ns ahead of every correct clock", d.Ordinal, d.Time-latest)
		return false
	}
	want := effect.Delivery{Ordinal: d.Ordinal, Time: d.Time}
	for i, upTo := range eligible {
		h.executed[i].Incarnation = upTo.Incarnation // also if the number is 0
		for h.executed[i].Seq < upTo.Seq {
			h.executed[i].Seq++
			key := requestKey{group.FromIndex(i), h.executed[i].Seq}
			request := h.certifiedRequest(key)
			if request == nil || request.msg == nil {
				h.fail("ordinal %d makes %s %d eligible, which has no certificate", d.Ordinal, key.origin, key.seq)
				return false
			}
			for j := range request.msg.Updates {
				if u := &request.msg.Updates[j]; !request.msg.Offered() || h.mayBeOffered(u, d.Time) {
					h.execute(&want, key.origin, u)
				}
			}
		}
	}
	h.silence(&want)
	next.delivery, next.records, next.line = want, h.records(&want), slices.Clone(h.executed)
	for _, r := range next.records {
		h.chain.Add(r)
	}
	next.chain = h.chain.Sum
	h.ordinals = append(h.ordinals, next)
	return true
}

// mayBeOffered reports whether an update of a fast-path request takes effect at an ordered time.
func (h *history) mayBeOffered(u *wire.Update, ordered int64) bool {
	return u.Seq <= uint64(ordered/1000)+ahead && !h.certificates[string(u.Payload)]
}

// silence moves the updates under silent keys out of an ordinal.
func (h *history) silence(d *effect.Delivery) {
	for i := 0; i < len(d.Updates); {
		if u := d.Updates[i]; slices.Contains(h.silent, u.Client) {
			d.Dropped = append(d.Dropped, effect.Refusal{Client: u.Client, Seq: u.Seq, Why: effect.Silent})
			d.Updates, d.Origins = slices.Delete(d.Updates, i, i+1), slices.Delete(d.Origins, i, i+1)
		} else {
			i++
		}
	}
}

// orderedTime is the time that a proposal gives to the next ordinal, never less than the time before.
func (h *history) orderedTime(v *proposalVariant) (time int64) {
	if n := len(h.ordinals); n > 0 {
		time = h.ordinals[n-1].delivery.Time
	}
	if v != nil {
		time = max(time, h.timeOf(v.msg))
	}
	return time
}

// name notes that offers are ordered, and returns them; false if one is not its origin's.
func (h *history) name(offers []*wire.Envelope) (named []*requestVariant, ok bool) {
	for _, e := range offers {
		key := requestKey{e.Sender, e.Msg.(*wire.PreorderRequest).Seq}
		v := h.request(key, e.Digest)
		if v.msg == nil {
			h.fail("request %d of %s is ordered on the fast path, but its origin never sent it", key.seq, key.origin)
			return nil, false
		}
		h.requestAt(key).named, named = v, append(named, v)
	}
	return named, true
}

// certifiedRequest is the request that was named under an id, or else that a quorum acknowledged.
func (h *history) certifiedRequest(key requestKey) *requestVariant {
	slot := h.requests[key]
	if slot == nil {
		return nil
	}
	if slot.named != nil {
		return slot.named
	}
	for _, v := range slot.variants {
		if v.ackers.Len() >= h.group.Quorum() {
			return v
		}
	}
	return nil
}

// execute decides what becomes of one ordered update.
func (h *history) execute(want *effect.Delivery, origin group.ID, u *wire.Update) {
	if u.Client == (wire.ClientID{}) {
		h.mark(want, origin, u)
		return
	}
	key := check.UpdateKey{Client: u.Client, Seq: u.Seq}
	if h.honest(origin) && !h.offered[offer{origin, u.Client, u.Seq, string(u.Payload)}] {
		h.fail("%s introduced an update that no client submitted to it", origin)
	}
	why := h.table.execute(origin, u.Client, u.Seq, want.Time)
	if why == effect.Crowded {
		h.crowded[updateOf{origin, key}] = true
		return
	}
	if h.settled[key] = true; why != 0 {
		want.Dropped = append(want.Dropped, effect.Refusal{Client: u.Client, Seq: u.Seq, Why: why})
		return
	}
	if before := h.done[key]; before != 0 {
		h.fail("update %d of a client takes effect at ordinals %d and %d", u.Seq, before, want.Ordinal)
	}
	h.done[key] = want.Ordinal
	want.Updates = append(want.Updates, *u)
	want.Origins = append(want.Origins, origin)
}

// mark decides what becomes of an ordered transfer point: two of one origin that take effect are at least ten seconds apart.
func (h *history) mark(want *effect.Delivery, origin group.ID, u *wire.Update) {
	if h.honest(origin) && !h.asked.Has(origin) {
		h.fail("%s introduced a transfer point that its application did not ask for", origin)
	}
	last := &h.marked[origin.Index()]
	if *last == 0 || want.Time-*last >= int64(10*time.Second) {
		*last = max(want.Time, h.earliestMark)
		want.Updates, want.Origins = append(want.Updates, *u), append(want.Origins, origin)
	}
}

// compare checks a delivery against the history.
func (h *history) compare(who group.ID, got, want *effect.Delivery) {
	if got.Time != want.Time {
		h.fail("ordinal %d: %s has the timestamp %d, another replica has %d", got.Ordinal, who, got.Time, want.Time)
		return
	}
	if len(got.Updates) != len(want.Updates) || len(got.Origins) != len(want.Origins) || len(got.Dropped) != len(want.Dropped) {
		h.fail("ordinal %d: %s delivers %d updates of %d origins and drops %d; it should be %d and %d", got.Ordinal, who,
			len(got.Updates), len(got.Origins), len(got.Dropped), len(want.Updates), len(want.Dropped))
		return
	}
	for i := range want.Updates {
		g, w := &got.Updates[i], &want.Updates[i]
		if g.Client != w.Client || g.Seq != w.Seq || !bytes.Equal(g.Payload, w.Payload) || got.Origins[i] != want.Origins[i] {
			h.fail("ordinal %d: the update that %s delivers at index %d does not match the ordered requests", got.Ordinal,
				who, i+1)
			return
		}
	}
	for i := range want.Dropped {
		if got.Dropped[i] != want.Dropped[i] {
			h.fail("ordinal %d: %s drops %v, but the session rules require %v", got.Ordinal, who, got.Dropped[i],
				want.Dropped[i])
			return
		}
	}
}

// records is what an application sees of an ordinal.
func (h *history) records(d *effect.Delivery) []app.Record {
	if len(d.Updates) == 0 {
		return []app.Record{{Epoch: kernel.FirstEpoch, Ordinal: d.Ordinal, Index: 1, Total: 1, Time: d.Time}}
	}
	all := make([]app.Record, len(d.Updates))
	for i := range d.Updates {
		u := &d.Updates[i]
		all[i] = app.Record{Epoch: kernel.FirstEpoch, Ordinal: d.Ordinal, Index: uint32(i + 1), Total: uint32(len(all)),
			Origin: int(d.Origins[i]), Client: u.Client, Seq: u.Seq, Time: d.Time, Payload: u.Payload}
	}
	return all
}

// applied checks the results of an application against those of the others: equal records must give equal results. A
// replica need not know a result.
func (h *history) applied(who group.ID, o *decided, replies *reply.Store) {
	if o.results == nil {
		o.results = make([][]byte, len(o.records))
	}
	for i := range o.records {
		r := &o.records[i]
		switch got, ok := replies.Get(reply.Key{Client: r.Client, Seq: r.Seq}); {
		case !ok || !r.Update():
		case got.Ordinal != r.Ordinal || got.Index != r.Index:
			h.fail("%s replies that the update at ordinal %d, index %d is at ordinal %d, index %d", who, r.Ordinal, r.Index,
				got.Ordinal, got.Index)
		case o.results[i] == nil:
			o.results[i] = append([]byte{}, got.Result...)
		case !bytes.Equal(got.Result, o.results[i]):
			h.fail("application is not deterministic: two replicas answer ordinal %d, index %d differently; one is %s",
				r.Ordinal, r.Index,
				who)
		}
	}
}

// latest is the highest calendar time that a correct replica's clock shows at now.
func latest(p *plan, now clock.Instant) int64 {
	var most int64
	for i := range p.replicas {
		if p.correct(group.FromIndex(i)) {
			r := &p.replicas[i]
			most = max(most, int64(r.skew)+int64(r.Local(now)-r.Start))
		}
	}
	return kernel.Calendar + most
}
