package follower

import (
	"slices"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/choice"
)

const (
	// mostCertified is for how many ordinals that it has not taken a follower collects digests.
	mostCertified = 4096
	// forgottenFor is how long a replica is not asked for what it has forgotten.
	forgottenFor = 200 * time.Millisecond
)

// stream is the ordinals after those that the owner has taken.
type stream struct {
	group group.Group
	begun bool     // it is known where the stream goes on
	taken uint64   // the last ordinal that the owner has
	sum   [32]byte // of the stream up to it

	presumed bool // sum is the owner's claim, so records that do not match prove nothing about their sender

	certified []Digest  // of the ordinals after it: f+1 replicas say so
	witnesses []witness // by replica
	forgetful group.Set // who has forgotten what comes next

	held     []ordinal // whose records are all here, likewise
	verified int       // so many of them are as certified
	bytes    uint64    // of held
	partial  ordinal   // the next one
	chain    app.Chain // up to its last record
	sender   sender
	ranges   ranges
}

// ordinal is the records of one.
type ordinal struct {
	records []app.Record
	digest  Digest
}

// witness is a replica that is asked for digests.
type witness struct {
	claims  []Digest // of the ordinals after the certified ones
	number  uint64   // of the open question; 0: there is none
	ordinal uint64   // that it asks for
	askAt   clock.Instant
}

// begin forgets what replicas have said.
func (t *stream) begin(g group.Group) {
	t.group, t.sender = g, sender{patience: leastPatience, ranking: choice.NewRanking(g.N(), choice.PreferHome)}
	t.jump(t.taken, t.sum)
}

// jump goes on after an ordinal, with nothing beyond it.
func (t *stream) jump(ordinal uint64, sum [32]byte) {
	t.taken, t.sum, t.forgetful = ordinal, sum, 0
	t.certified, t.witnesses = nil, make([]witness, t.group.N())
	t.verified = 0
	t.ranges = newRanges(t.group.N())
	t.dropUnverified()
}

func (t *stream) forgetQuestions(of group.ID) {
	t.ranges.senders[of.Index()].number = 0
	if t.witnesses[of.Index()].number = 0; t.sender.id == of {
		t.sender.number = 0
	}
}

// top is the last ordinal that is certified.
func (t *stream) top() uint64 { return t.taken + uint64(len(t.certified)) }

// askDigests asks every replica for what follows its claims.
func (s *State) askDigests(now clock.Instant) (due clock.Instant) {
	t := &s.stream
	due = clock.Never
	for i := range t.witnesses {
		w, id := &t.witnesses[i], group.FromIndex(i)
		switch {
		case w.number != 0 || !s.connected.Has(id) || len(w.claims) >= MostDigests || len(t.certified) >= mostCertified:
		case now < w.askAt:
			due = min(due, w.askAt)
		default:
			w.ordinal = t.top() + 1 + uint64(len(w.claims))
			w.number = s.ask(group.SetOf(id), Question{Topic: Digests, Ordinal: w.ordinal})
		}
	}
	return due
}

func (t *stream) hearDigests(now clock.Instant, from group.ID, a *Answer) {
	w := &t.witnesses[from.Index()]
	if w.number == 0 || a.Number != w.number {
		return
	}
	w.number = 0
	known := t.top() + 1 + uint64(len(w.claims)) - w.ordinal // others have certified these meanwhile
	if len(a.Digests) == 0 && known == 0 {
		t.forgetful, w.askAt = t.forgetful.With(from), now.Add(forgottenFor)
		return
	}
	w.claims = append(w.claims, a.Digests[min(known, uint64(len(a.Digests))):]...)
	for t.certifyNext() {
	}
	t.verify()
}

// certifyNext certifies one more ordinal, if f+1 replicas say the same of it.
func (t *stream) certifyNext() bool {
	var claims []Digest
	for i := range t.witnesses {
		if own := t.witnesses[i].claims; len(own) > 0 {
			claims = append(claims, own[0])
		}
	}
	at := slices.IndexFunc(claims, func(d Digest) bool {
		alike := 0
		for _, other := range claims {
			if other == d {
				alike++
			}
		}
		return alike >= t.group.OneCorrect()
	})
	if at < 0 {
		return false
	}
	t.certified = append(t.certified, claims[at])
	for i := range t.witnesses {
		w := &t.witnesses[i]
		w.claims = w.claims[min(1, len(w.claims)):]
	}
	return true
}

// Take returns the records of whole ordinals that a correct replica has executed, after those that it returned last;
// nil if there are none. All are of one epoch.
func (s *State) Take() (batch []app.Record) {
	t, bytes := &s.stream, uint64(0)
	for t.verified > 0 && bytes < BatchBytes && (batch == nil || batch[0].Epoch == t.held[0].records[0].Epoch) {
		o := t.held[0]
		t.held[0] = ordinal{}
		t.held, t.certified, t.verified = t.held[1:], t.certified[min(1, len(t.certified)):], t.verified-1
		t.taken, t.sum, t.bytes = t.taken+1, o.digest.Sum, t.bytes-o.digest.Bytes
		batch, bytes = append(batch, o.records...), bytes+o.digest.Bytes
	}
	return batch
}

// Progress is how far a follower is.
type Progress struct {
	Taken     uint64    // the last ordinal that its owner has
	Sum       [32]byte  // of the stream up to it
	Certified uint64    // the last that it knows to be executed
	Sender    group.ID  // of records; 0: there is none
	Liars     group.Set // senders whose records were wrong
	Connected group.Set
	// Diverged says that more than f senders seem to lie. So it is the follower that has another stream than they.
	Diverged bool
	// RolledBack says that a barrier was below an ordinal that had been certified before. The owner must let no more
	// reads pass.
	RolledBack bool
}

// Progress says how far the follower is.
func (s *State) Progress() Progress {
	t, faulty := &s.stream, s.stream.sender.liars
	if t.presumed {
		faulty = 0
	}
	return Progress{Taken: t.taken, Sum: t.sum, Certified: t.top(), Sender: t.sender.id, Liars: faulty,
		Connected: s.connected, Diverged: faulty.Len() >= s.group.OneCorrect(), RolledBack: s.rolledBack}
}
