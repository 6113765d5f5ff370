package overlay

import (
	"crypto/cipher"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/net/antireplay"
	"github.com/primebft/prime/internal/net/schedule"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/transport"
)

// Limits between two replicas.
const (
	window     = 256 << 10 // bytes of a class that may be on their way, or wait for the receiver's protocol
	seenFrames = 1 << 14   // numbers by which frames that come twice are known
	settle     = time.Second
)

// Times of the conversation between two replicas.
const (
	busyEvery  = 200 * time.Millisecond // between reports while many bytes come, or some are missing
	greetEvery = 10 * time.Millisecond  // and until they know each other
	idleEvery  = 800 * time.Millisecond // and otherwise: nobody waits for them
	silence    = 3 * time.Second        // without an answer, after which a replica is not connected
	askLife    = 8 * idleEvery          // for which a challenge is valid
)

// challenge is a random number that the partner must repeat to prove that its report is recent.
type challenge struct {
	value uint64
	drawn clock.Instant
}

// partner is another replica, as this one speaks with it. It has no lock and no clock of its own.
type partner struct {
	id      group.ID
	secret  secret
	wrap    cipher.Block // encrypts the keys of envelopes
	queue   *schedule.Scheduler
	life    uint64       // the latest that has answered; 0: none has
	asks    [8]challenge // what it is to answer, the latest first: answers may take long
	newAsks int          // how many of asks were drawn after life was accepted
	answer  uint64       // the challenge of the partner that the next report answers
	theirs  [16]uint64   // the challenges in its fresh reports, the latest first
	offered int          // reports that were not fresh, since the last one of this replica; see overhear
	lastOut uint64       // sequence number of the last report to it
	lastIn  uint64       // and the highest from life
	heard   clock.Instant
	told    clock.Instant
	knows   bool // it has said that it knows of this life
	present bool // a node says that it is attached
	news    bool // there is something to report that the partner may wait for
	owing   int  // bytes that have been taken since the last report
	via     int  // by which node BULK goes
	out     [wire.Classes]outflow
	in      [wire.Classes]inflow
	refused uint64
	dropped uint64 // by the queue
	demoted uint64
	lost    uint64 // in lives that are over
}

// outflow is what goes to a partner in one class.
type outflow struct {
	sent    uint64 // frames, and the number of the last
	sizes   []parcelled
	flying  int    // bytes of those
	highest uint64 // of the frames that are known to have come
	arrived uint64 // how many have
	held    int    // bytes that wait at the partner
	gap     uint64 // frames that have not come though later ones have
	gapAt   clock.Instant
	gone    uint64 // gap, once it has not changed for settle
	bytes   uint64 // of all time
	frames  uint64
}

// parcelled is a packet on its way.
type parcelled struct {
	last uint64
	size int
}

// inflow is what comes from a partner in one class.
type inflow struct {
	seen    antireplay.Window // by number of the first frame of a packet
	highest uint64
	said    uint64 // what the partner said it had sent, a report ago: whatever has not come since does not
	saidAt  clock.Instant
	arrived uint64
	held    int
	bytes   uint64
	frames  uint64
	waiting [][]byte
	wake    chan struct{}
}

// begin starts a conversation with another life of the partner.
func (p *partner) begin(life uint64) {
	p.life, p.knows, p.news, p.newAsks, p.lastIn = life, false, true, 0, 0
	for i := range p.out {
		o := &p.out[i]
		p.lost += o.sent - o.arrived
		*o = outflow{bytes: o.bytes, frames: o.frames}
		f := &p.in[i]
		f.seen, f.highest, f.said, f.arrived = antireplay.New(seenFrames), 0, 0, 0
	}
}

// connected reports whether the partner answers.
func (p *partner) connected(now clock.Instant) bool {
	return p.knows && p.present && now.Sub(p.heard) < silence
}

// room reports whether more may be sent in a class.
func (o *outflow) room() bool { return o.flying+o.held < window }

// control makes the row that is due now. ask is random: a question stands for a while, or two replicas would
// answer each other's answers for ever.
func (p *partner) control(now clock.Instant, ask uint64) control {
	if p.newAsks == 0 || now.Sub(p.asks[0].drawn) >= idleEvery {
		copy(p.asks[1:], p.asks[:])
		p.asks[0], p.newAsks = challenge{ask, now}, min(p.newAsks+1, len(p.asks))
	}
	p.told, p.news, p.owing, p.offered = now, false, 0, 0
	p.lastOut++
	c := control{to: p.id, life: p.life, ask: p.asks[0].value, answer: p.answer, number: p.lastOut}
	for i := range c.reports {
		c.reports[i] = report{p.out[i].sent, p.in[i].highest, p.in[i].arrived, uint64(p.in[i].held)}
	}
	return c
}

// due is when the partner is to be told something.
func (p *partner) due(now clock.Instant) clock.Instant {
	switch {
	case p.owing >= window/4:
		return now
	case p.news && !p.connected(now):
		return p.told.Add(greetEvery)
	case p.news, p.out[transport.Bulk-1].flying > 0:
		return p.told.Add(busyEvery)
	}
	return p.told.Add(idleEvery)
}

// hear processes an authentic report, which a node may have replayed (docs/spec/overlay.md).
func (p *partner) hear(now clock.Instant, s *sealed, self uint64) {
	c := s.control()
	fresh := p.fresh(now, s.life, c.answer)
	if fresh && s.life != p.life {
		p.begin(s.life)
	}
	if s.life == p.life && s.kind == packetSequenced {
		if c.number <= p.lastIn {
			return
		}
		p.lastIn = c.number
	}
	if c.ask != p.answer {
		p.news = p.news || c.life != self || !p.connected(now) // else it is answered with the next report
	}
	if !fresh {
		p.overhear(now, c.ask)
		return
	}
	if !slices.Contains(p.theirs[:], c.ask) { // a challenge that the partner has replaced never comes back
		copy(p.theirs[1:], p.theirs[:])
		p.theirs[0] = c.ask
	}
	p.heard, p.answer = now, p.theirs[0]
	if c.life != self {
		return
	}
	p.knows = true
	for i, r := range c.reports {
		if i == int(transport.Bulk)-1 && p.in[i].highest < r.sent {
			p.news = true // some may be lost: then the partner finds another way
		}
		p.in[i].settle(now, r.sent)
		if p.out[i].settle(now, &r) {
			p.via++ // perhaps the node loses them
		}
	}
}

// fresh reports whether a run of the partner has answered a recent challenge. Any run but the current one must answer a
// challenge that was drawn after the current one was accepted. Runs do not overlap, so only a later run can.
// Challenges expire, because a node can keep them from being replaced: it could otherwise hold back an answer, and
// make a run appear connected long after it has ended.
func (p *partner) fresh(now clock.Instant, life, answer uint64) bool {
	asks := p.asks[:]
	if life != p.life {
		asks = asks[:p.newAsks]
	}
	return answer != 0 && slices.ContainsFunc(asks, func(c challenge) bool {
		return c.value == answer && now.Sub(c.drawn) < askLife
	})
}

// overhear considers the challenge in a report that is not fresh: a replay, or the start of a handshake. It is answered
// only while the partner is silent. Each such report since the last answer has the same chance, so a node cannot block
// a handshake by following every report with a replay.
func (p *partner) overhear(now clock.Instant, ask uint64) {
	if now.Sub(p.heard) < silence {
		return
	}
	if p.offered++; rand.IntN(p.offered) == 0 {
		p.answer = ask
	}
}

// settle takes how many frames the partner has sent. Those of an earlier report had time to arrive, unless this one
// follows it so closely that it may be a copy.
func (f *inflow) settle(now clock.Instant, sent uint64) {
	if now.Sub(f.saidAt) >= busyEvery/2 {
		f.highest = max(f.highest, f.said)
		f.said, f.saidAt = max(f.said, sent), now
	}
}

// settle takes what has come of frames, and reports whether most of those that should have come since have not.
func (o *outflow) settle(now clock.Instant, r *report) (bad bool) {
	if r.highest > o.sent || r.highest < o.highest || r.arrived > r.highest || r.arrived < o.arrived {
		return false // overtaken, or not true
	}
	bad = r.highest > o.highest && 2*(r.arrived-o.arrived) < r.highest-o.highest
	held := int(min(r.held, 1<<30))
	if r.arrived == o.arrived {
		held = min(held, o.held) // a backlog grows only when frames arrive: a larger one is from an older report
	}
	o.highest, o.arrived, o.held = r.highest, r.arrived, held
	done := 0
	for ; done < len(o.sizes) && o.sizes[done].last <= o.highest; done++ {
		o.flying -= o.sizes[done].size
	}
	o.sizes = append(o.sizes[:0], o.sizes[done:]...)
	if gap := o.highest - o.arrived; gap != o.gap {
		o.gap, o.gapAt = gap, now
	} else if now.Sub(o.gapAt) >= settle {
		o.gone = gap
	}
	o.gone = min(o.gone, o.gap)
	return bad
}

// load takes frames of a class from the queue, at most about limit bytes; all yield, or none do.
func (p *partner) load(now clock.Instant, c transport.Class, limit int) (frames [][]byte, yields bool) {
	o := &p.out[c-1]
	if !p.connected(now) || !o.room() {
		return nil, false
	}
	for size := 0; size < limit; {
		frame, _ := p.queue.Pop(c, false)
		if frame == nil && len(frames) == 0 {
			yields = true
		}
		if frame == nil && yields {
			frame, _ = p.queue.Pop(c, true)
		}
		if frame == nil {
			break
		}
		frames = append(frames, frame)
		size += len(frame) + schedule.FrameCost
	}
	return frames, yields
}

// leave numbers frames that leave now.
func (p *partner) leave(c transport.Class, frames [][]byte) parcel {
	o, size := &p.out[c-1], 0
	for _, f := range frames {
		size += len(f)
	}
	x := parcel{to: p.id, life: p.life, number: o.sent + 1}
	o.sent += uint64(len(frames))
	o.frames += uint64(len(frames))
	o.bytes += uint64(size)
	o.flying += size
	o.sizes = append(o.sizes, parcelled{o.sent, size})
	return x
}

// has reports whether a packet with frames is a copy of one that has come, so that nobody needs to check it.
func (p *partner) has(s sealed) bool {
	_, number := s.row.U64(), s.row.U64()
	return s.hasFrames() && s.life == p.life && p.in[s.class-1].seen.Seen(number)
}

// take takes the frames of a packet, unless it has come before or there is no room.
func (p *partner) take(s *sealed, self uint64, largest int) {
	life, number := s.row.U64(), s.row.U64()
	f := &p.in[s.class-1]
	if s.life != p.life || life != self || number == 0 || f.seen.Seen(number) {
		return
	}
	frames, err := split(s.frames)
	if err != nil || len(frames) == 0 || f.held > 2*window+len(s.frames) {
		p.refused++
		return
	}
	f.seen.Add(number)
	f.highest = max(f.highest, number+uint64(len(frames))-1)
	f.arrived += uint64(len(frames))
	for _, frame := range frames {
		if len(frame) > largest {
			p.refused++
			continue
		}
		f.waiting = append(f.waiting, slices.Clone(frame)) // or one byte could keep a whole packet in memory
		f.held += len(frame)
		f.bytes += uint64(len(frame))
	}
	chans.Wake(f.wake)
}
