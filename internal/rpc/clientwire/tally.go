package clientwire

import (
	"bytes"

	"github.com/primebft/prime/internal/proto/group"
)

// Tally counts what replicas answer to one query, however often it is asked, and says what can be believed
// (docs/spec/client-protocol.md#read-algorithm). It keeps one mark and one result of each replica. Every answer that it
// is given has to be to a Query that left after the read began.
type Tally struct {
	Floor uint64 // no answer from before this ordinal counts; set it before Add

	group  group.Group
	epoch  uint32
	marked group.Set
	index  uint64 // see ReadIndex; valid once a quorum is marked
	said   []said // by group.ID.Index
}

// said is what one replica has answered.
type said struct {
	mark   uint64 // the lowest
	latest uint64 // the last mark
	last   Status // 0: nothing
	status Status // the last that was of its state; 0: none
	asOf   uint64
	result []byte
	views  bool // of that answer
}

// Belief is what f+1 replicas say alike of states that are new enough.
type Belief struct {
	Status Status // one that is OfState
	AsOf   uint64 // the lowest of theirs: a correct replica said it as of this ordinal, or a later one
	Result []byte
}

// NewTally counts the answers of the replicas of one epoch.
func NewTally(g group.Group, epoch uint32) *Tally {
	return &Tally{group: g, epoch: epoch, said: make([]said, g.N())}
}

// Add counts an answer, whose result it copies. One of another epoch counts for nothing: its ordinals may be others.
func (t *Tally) Add(from group.ID, a *Answer) {
	if !t.group.Has(from) || a.Epoch != t.epoch {
		return
	}
	s := &t.said[from.Index()]
	if a.Marked && (!t.marked.Has(from) || a.Mark < s.mark) {
		s.mark, t.marked = a.Mark, t.marked.With(from)
		t.updateIndex()
	}
	if a.Marked {
		s.latest = a.Mark
	}
	if s.last = a.Status; a.Status.OfState() && a.AsOf >= s.asOf {
		s.status, s.asOf, s.result, s.views = a.Status, a.AsOf, bytes.Clone(a.Result), a.Views
	}
}

// Marked is the replicas that have given a mark.
func (t *Tally) Marked() group.Set { return t.marked }

// Last is the status of a replica's last answer; 0 if there is none.
func (t *Tally) Last(of group.ID) Status { return t.said[of.Index()].last }

// Barrier is an ordinal that is not below any that a correct replica had executed when the read began; false before a
// quorum has given marks. Later marks may lower it, but not below Floor.
func (t *Tally) Barrier() (ordinal uint64, ok bool) {
	ordinal, ok = t.ReadIndex()
	return max(ordinal, t.Floor), ok
}

// Waiting reports whether the cluster may not have reached Floor yet.
func (t *Tally) Waiting() bool {
	reached := t.count(func(s *said) bool { return s.latest >= t.Floor })
	return reached < t.group.OneCorrect() && !t.Orderable()
}

// Displaced reports whether the query waits for Floor, and a correct replica has no space to hold it meanwhile.
func (t *Tally) Displaced() bool {
	return t.Waiting() && t.count(func(s *said) bool { return s.last == Busy }) >= t.group.OneCorrect()
}

func (t *Tally) count(matches func(*said) bool) (replicas int) {
	for i := range t.said {
		if matches(&t.said[i]) {
			replicas++
		}
	}
	return replicas
}

// ReadIndex is Barrier without the floor.
func (t *Tally) ReadIndex() (ordinal uint64, ok bool) {
	return t.index, t.marked.Len() >= t.group.Quorum()
}

func (t *Tally) updateIndex() {
	if _, ok := t.ReadIndex(); !ok {
		return
	}
	marks := make([]uint64, 0, group.MaxReplicas)
	for id := range t.marked.All() {
		marks = append(marks, t.said[id.Index()].mark)
	}
	t.index, _ = t.group.Barrier(marks)
}

// fresh is the replicas that have answered as of the barrier at least.
func (t *Tally) fresh() (all group.Set) {
	barrier, ok := t.Barrier()
	for i := range t.said {
		if s := &t.said[i]; ok && s.status != 0 && s.asOf >= barrier {
			all = all.With(group.FromIndex(i))
		}
	}
	return all
}

// Recent is the replicas whose answers are not known to be too old. Unlike fresh, it needs no barrier.
func (t *Tally) Recent() (all group.Set) {
	least, _ := t.Barrier()
	for i := range t.said {
		if s := &t.said[i]; s.status != 0 && s.asOf >= least {
			all = all.With(group.FromIndex(i))
		}
	}
	return all
}

// Believed is what f+1 replicas say alike, each as of the barrier at least; false if there is nothing yet.
func (t *Tally) Believed() (Belief, bool) { return t.alike(t.fresh()) }

// Differ reports whether no f+1 replicas have given the same answer, even as of an ordinal below the barrier.
func (t *Tally) Differ() bool {
	var answered group.Set
	for i := range t.said {
		if t.said[i].status != 0 {
			answered = answered.With(group.FromIndex(i))
		}
	}
	_, alike := t.alike(answered)
	return !alike
}

// UseViews reports whether a correct replica answers on views.
func (t *Tally) UseViews() bool {
	return t.count(func(s *said) bool { return s.views }) >= t.group.OneCorrect()
}

// LackViews reports whether a correct replica answers without views. Only then may a client order the query.
func (t *Tally) LackViews() bool {
	return t.count(func(s *said) bool { return s.status != 0 && !s.views }) >= t.group.OneCorrect()
}

// alike returns the answer that f+1 of the given replicas share.
func (t *Tally) alike(among group.Set) (Belief, bool) {
	for id := range among.All() {
		s := &t.said[id.Index()]
		b, equal := Belief{s.status, s.asOf, s.result}, 0
		for other := range among.All() {
			if o := &t.said[other.Index()]; o.status == b.Status && bytes.Equal(o.result, b.Result) {
				b.AsOf, equal = min(b.AsOf, o.asOf), equal+1
			}
		}
		if equal >= t.group.OneCorrect() {
			return b, true
		}
	}
	return Belief{}, false
}

// Orderable reports whether f+1 replicas have results that are new enough, equal or not. Then a correct one takes the
// payload for a query, and an update with it changes nothing.
func (t *Tally) Orderable() bool {
	count := 0
	for id := range t.fresh().All() {
		if t.said[id.Index()].status == Answered {
			count++
		}
	}
	return count >= t.group.OneCorrect()
}

// Deferred reports whether the query lacks results, and a correct replica has had no time or space for it. A query that
// waits for Floor is never deferred, because it need not ever end.
func (t *Tally) Deferred() bool {
	unserved := t.count(func(s *said) bool { return s.last == Busy || s.last == NotYet })
	return unserved >= t.group.OneCorrect() && !t.Orderable() && !t.Waiting()
}

// Refused is a lasting reason that so many replicas give that the others are no quorum; false if there is none.
func (t *Tally) Refused() (Status, bool) {
	var count [lastStatus + 1]int
	for i := range t.said {
		why := t.said[i].last
		if count[why]++; why.Lasting() && count[why] >= t.group.Rank() {
			return why, true
		}
	}
	return 0, false
}
