package host

import (
	"github.com/primebft/prime/internal/core"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/proto/group"
)

// heard is what a witness says that has heard some replicas.
func heard(g group.Group, who group.Set) []uint64 {
	all := make([]uint64, g.N())
	for id := range who.All() {
		all[id.Index()] = 3
	}
	return all
}

// TestJudge: who asks is renewed, begins, or asks on.
func TestJudge(t *testing.T) {
	t.Parallel()
	m := Memory{Self: 4, Group: group.MustNew(1, 0)}
	copied := func(id group.ID, at Position, who ...group.ID) Witness {
		return Witness{Replica: id, Heard: heard(m.Group, group.SetOf(who...)), At: &at}
	}
	asks := func(w Witness) Witness {
		w.Doubts = true
		return w
	}
	says := func(id group.ID, who ...group.ID) Witness {
		return Witness{Replica: id, Heard: heard(m.Group, group.SetOf(who...))}
	}
	for name, x := range map[string]struct {
		said uint64
		all  []Witness
		want Verdict
	}{
		"nobody answers":                        {0, nil, Undecided},
		"a new cluster, and one is missing":     {0, []Witness{says(1), says(2, 1)}, Complete},
		"a cluster that works, two are missing": {0, []Witness{says(1, 2, 3)}, Undecided},
		"one is missing, and may wait for it":   {0, []Witness{says(1, 2, 3), says(2, 1, 3)}, Complete},
		"a new member of a cluster that works":  {0, []Witness{says(1, 2, 3), says(2, 1, 3), says(3, 1, 2)}, Complete},
		"one of them has heard it":              {0, []Witness{says(1, 2, 3), says(2, 4)}, Undecided},
		"two of them have heard it":             {0, []Witness{says(1, 2, 3, 4), says(2, 4)}, Forgotten},
		"a copy that is new enough": {3, []Witness{copied(1, Position{}, 2, 3, 4),
			copied(2, Position{}, 1, 3, 4)}, Complete},
		"a copy, and one has come further": {3, []Witness{copied(1, Position{Proposed: 1}, 2, 3, 4),
			copied(2, Position{}, 1, 3, 4)}, Undecided},
		"everybody is asked, and one has come further": {3, []Witness{copied(1, Position{View: 1}, 2, 3, 4),
			copied(2, Position{}, 1, 3, 4), copied(3, Position{}, 1, 2, 4)}, Complete},
		"two have come further": {3, []Witness{copied(1, Position{Proposed: 1}, 2, 3, 4),
			copied(2, Position{Held: []uint64{0, 0, 7, 0}}, 1, 3, 4), copied(3, Position{}, 1, 2, 4)}, Forgotten},
		"two have come further, and cannot renew it alone": {3, []Witness{copied(1, Position{Proposed: 1}, 2, 3, 4),
			copied(2, Position{Proposed: 1}, 1, 3, 4)}, Undecided},
		"half of the folders have been moved": {3, []Witness{copied(1, Position{Proposed: 1}, 2, 3, 4),
			copied(2, Position{Proposed: 1}, 1, 3, 4), asks(copied(3, Position{}, 1, 2, 4))}, Complete},
		"all folders have been moved": {3, []Witness{asks(copied(1, Position{Proposed: 1}, 2, 3, 4)),
			asks(copied(2, Position{View: 1}, 1, 3, 4))}, Complete},
		"a copy among older programs": {3, []Witness{says(1, 2, 3, 4), says(2, 1, 3, 4), says(3, 1, 2, 4)}, Forgotten},
		"a copy that is too old":      {2, []Witness{says(1, 2, 3), says(2, 1, 3), says(3, 1, 2, 4)}, Forgotten},
		"one speaks of another group": {0, []Witness{says(1), {Replica: 2, Heard: make([]uint64, 9)}}, Undecided},
	} {
		m.Said, m.New = x.said, x.said == 0
		if v, by := m.goesOn(x.all); v != x.want || (v == Forgotten) != (by != 0) {
			t.Errorf("%s: verdict %d by %s, want %d", name, v, by, x.want)
		}
	}
}

// TestEmptyFolderIsNotNew: more than f+k replicas may have lost their disks together. So one that remembers nothing,
// and of which nobody says that it is new, asks until all others have answered.
func TestEmptyFolderIsNotNew(t *testing.T) {
	t.Parallel()
	m := Memory{Self: 4, Group: group.MustNew(1, 0)}
	var all []Witness
	for id := group.ID(1); id <= 3; id++ {
		all = append(all, Witness{Replica: id, Heard: make([]uint64, 4), At: &Position{}})
		want := Undecided
		if id == 3 {
			want = Complete
		}
		if v, _ := m.goesOn(all); v != want {
			t.Errorf("after %d answers: verdict %d, want %d", id, v, want)
		}
	}
}

// TestSpareWitness: where a replica can be away besides the f, one that starts in a cluster that works asks a quorum.
func TestSpareWitness(t *testing.T) {
	t.Parallel()
	m := Memory{Self: 3, Group: group.MustNew(0, 1), New: true}
	both := heard(m.Group, group.SetOf(1, 2))
	first, second := Witness{Replica: 1, Heard: both}, Witness{Replica: 2, Heard: both}
	if v, _ := m.goesOn([]Witness{first}); v != Undecided {
		t.Errorf("verdict %d after one witness", v)
	}
	if v, _ := m.goesOn([]Witness{first, second}); v != Complete {
		t.Errorf("verdict %d after two", v)
	}
}

// TestMovedWitnessRemembers: n = 6, f = 1, k = 1. r1 lies, r2 is restored from a copy that is older than its votes, and
// r3, which had a part in them as r4 had, has just been moved. What r3 remembers counts.
func TestMovedWitnessRemembers(t *testing.T) {
	t.Parallel()
	m := Memory{Self: 2, Group: group.MustNew(1, 1), Said: 3}
	all := make([]Witness, 0, 5)
	for _, id := range []group.ID{1, 3, 4, 5, 6} {
		w := Witness{Replica: id, Heard: heard(m.Group, m.Group.All()), At: &Position{}, Doubts: id == 3}
		if id == 3 || id == 4 {
			w.At.Proposed = 1
		}
		all = append(all, w)
	}
	if v, _ := m.goesOn(all); v != Forgotten {
		t.Errorf("verdict %d", v)
	}
}

// TestOlderProgramsMoveToo: n = 6, f = 1, k = 1. All machines have been moved, and only r1 and r2 have a new program.
// The others need an answer of one of them before they begin.
func TestOlderProgramsMoveToo(t *testing.T) {
	t.Parallel()
	m := Memory{Self: 1, Group: group.MustNew(1, 1), Said: 3}
	everybody := heard(m.Group, m.Group.All())
	all := []Witness{{Replica: 2, Heard: everybody, At: &Position{Proposed: 1}, Doubts: true}}
	for id := group.ID(3); id <= 6; id++ {
		all = append(all, Witness{Replica: id, Heard: everybody, Doubts: true}) // its state says so
	}
	if v, _ := m.goesOn(all); v != Complete {
		t.Errorf("verdict %d", v)
	}
}

// TestLiarsMakeNobodyNew: whoever of the others answers, and whichever of them lie (f, or with k = 0 f less the one
// that asks), a replica that has been in a quorum is never told that it is new, but in one case: it has asked one less
// than a quorum, and no correct one of these had a part in that.
func TestLiarsMakeNobodyNew(t *testing.T) {
	t.Parallel()
	for _, fk := range [][2]int{{1, 0}, {0, 1}, {1, 1}, {2, 0}} {
		g := group.MustNew(fk[0], fk[1])
		m := Memory{Self: 1, Group: g}
		lying := g.F()
		if g.K() == 0 {
			lying--
		}
		sets := make([]group.Set, 0, 1<<g.N())
		for bits := range 1 << g.N() {
			var s group.Set
			for i := range g.N() {
				if bits>>i&1 == 1 {
					s = s.With(group.FromIndex(i))
				}
			}
			sets = append(sets, s)
		}
		checked := 0
		for _, quorum := range sets {
			if !quorum.Has(m.Self) || quorum.Len() != g.Quorum() {
				continue
			}
			for _, liars := range sets {
				if liars.Has(m.Self) || liars.Len() != lying {
					continue
				}
				for _, asked := range sets {
					if asked.Has(m.Self) {
						continue
					}
					checked++
					var all []Witness
					involved := false
					for id := range asked.All() {
						w := Witness{Replica: id, Heard: make([]uint64, g.N())}
						if quorum.Has(id) && !liars.Has(id) {
							w.Heard, involved = heard(g, quorum), true
						}
						all = append(all, w)
					}
					v, _ := m.goesOn(all)
					escapes := len(all) == g.Quorum()-1 && !involved
					if v == Complete && !escapes {
						t.Fatalf("%s: quorum %s, liars %s, asked %s: taken for new", g, quorum, liars, asked)
					}
				}
			}
		}
		if checked == 0 {
			t.Errorf("%s: nothing was checked", g)
		}
	}
}

// TestSlowestOfMovedReplicas: all machines of a cluster were moved while it was stopped. Three have begun again, and
// have ordered updates before the fourth asks. It has not been heard since, so it goes on. Later they know better.
func TestSlowestOfMovedReplicas(t *testing.T) {
	t.Parallel()
	m := Memory{Self: 4, Group: group.MustNew(1, 0), Said: 3}
	for since, want := range map[uint64]Verdict{3: Complete, 2: Forgotten} {
		var all []Witness
		for id := group.ID(1); id <= 3; id++ {
			w := Witness{Replica: id, Heard: heard(m.Group, m.Group.All()), At: &Position{Proposed: 9}}
			w.Then = []uint64{1, 1, 1, since}
			all = append(all, w)
		}
		if v, _ := m.goesOn(all); v != want {
			t.Errorf("it had been heard %d times, and 3 times now: verdict %d, want %d", since, v, want)
		}
	}
}

// TestMovedBefore: n = 6, f = 1, k = 1. r2 is restored from a copy that is older than its vote, which had a part in an
// ordinal although nobody had a newer summary of r2. r3 was moved before that. It has executed the ordinal, as r4 has,
// and r1 lies. Who is ahead counts. Where all were moved, it does not.
func TestMovedBefore(t *testing.T) {
	t.Parallel()
	for _, g := range []group.Group{group.MustNew(1, 1), group.MustNew(1, 2)} {
		m := Memory{Self: 2, Group: g, Said: 3}
		for moved, want := range map[int]Verdict{1: Forgotten, g.N() - 2: Complete} {
			var all []Witness
			for id := group.ID(1); int(id) <= g.N(); id++ {
				if id == m.Self {
					continue
				}
				w := Witness{Replica: id, Heard: heard(g, g.All()), At: &Position{}, Doubts: id == 1}
				if id != 1 && int(id) < 3+moved {
					w.Then = w.Heard
				}
				if id == 3 || id == 4 {
					w.At.Proposed = 1
				}
				all = append(all, w)
				if v, _ := m.goesOn(all); v != Undecided && v != want {
					t.Errorf("%s, %d moved before, %d asked: verdict %d, want %d", g, moved, len(all), v, want)
				}
			}
			if v, _ := m.goesOn(all); v != want {
				t.Errorf("%s, %d moved before: verdict %d, want %d", g, moved, v, want)
			}
		}
	}
}

// TestMovedOneAfterTheOther: as TestMovedBefore, but r3 and r4 were both moved, and r6 answers last.
func TestMovedOneAfterTheOther(t *testing.T) {
	t.Parallel()
	g := group.MustNew(1, 1)
	m := Memory{Self: 2, Group: g, Said: 3}
	var all []Witness
	for _, id := range []group.ID{1, 3, 4, 5, 6} {
		w := Witness{Replica: id, Heard: heard(g, g.All()), At: &Position{}, Doubts: id == 1}
		if id == 3 || id == 4 {
			w.Then, w.At.Proposed = w.Heard, 1
		}
		all = append(all, w)
		if v, _ := m.goesOn(all); v == Complete {
			t.Errorf("%d have answered, two of whom have come further: it begins", len(all))
		}
	}
	if v, _ := m.goesOn(all); v != Forgotten {
		t.Errorf("verdict %d", v)
	}
}

// TestOneLiarLetsAllBegin: all replicas ask at once, because their cluster is new or all machines were moved. f of them
// say that they have heard more of everybody, and sign nothing else. Everybody begins: nobody could get a new key.
func TestOneLiarLetsAllBegin(t *testing.T) {
	t.Parallel()
	for _, g := range []group.Group{group.MustNew(1, 0), group.MustNew(1, 1), group.MustNew(2, 0)} {
		for _, said := range []uint64{0, 3} {
			m := Memory{Self: group.ID(g.N()), Group: g, Said: said, New: said == 0}
			var all []Witness
			for id := group.ID(1); id < m.Self; id++ {
				w := Witness{Replica: id, Heard: make([]uint64, g.N()), At: &Position{}, Doubts: true}
				if int(id) <= g.F() {
					w.Heard, w.Doubts = slices.Repeat([]uint64{9}, g.N()), false
				}
				all = append(all, w)
				if v, _ := m.goesOn(all); v == Forgotten {
					t.Errorf("%s, it has said %d: it waits for a new key after %d answers", g, said, len(all))
				}
			}
			if v, _ := m.goesOn(all); v != Complete {
				t.Errorf("%s, it has said %d: verdict %d", g, said, v)
			}
		}
	}
}

// TestLiarsKeepNobodyAway: n = 7, f = 2. The machine of r7 was moved. r1 says that it has come further, r2 nothing, and
// the others need r7 for a quorum.
func TestLiarsKeepNobodyAway(t *testing.T) {
	t.Parallel()
	g := group.MustNew(2, 0)
	m := Memory{Self: 7, Group: g, Said: 3}
	all := []Witness{{Replica: 1, Heard: heard(g, g.All()), At: &Position{View: 9}}}
	for id := group.ID(3); id < m.Self; id++ {
		all = append(all, Witness{Replica: id, Heard: heard(g, g.All()), At: &Position{}})
	}
	if v, _ := m.goesOn(all); v != Complete {
		t.Errorf("verdict %d", v)
	}
}

// TestGapsAreNoMemory: the leader had shown a replica ordinal 7 when its folder was copied, and 6 only then. Nobody is
// beyond 7, but whoever has seen 6 may have the replica's vote for it.
func TestGapsAreNoMemory(t *testing.T) {
	t.Parallel()
	at := Position{View: 1, Installed: true, Proposed: 7, Prepared: 5, Ordered: 5, Accepted: 5, Certified: 5}
	m := Memory{Self: 2, Group: group.MustNew(1, 1), Said: 3, At: at}
	for proposed, want := range map[uint64]bool{5: false, 7: true} {
		w := &Witness{Replica: 3, At: &Position{View: 1, Installed: true, Proposed: proposed, Prepared: 5, Ordered: 5}}
		if m.IsBehind(w) != want {
			t.Errorf("another has seen proposals up to %d: behind is %v", proposed, !want)
		}
	}
}

// TestCopiesGetNewKeys: a folder was put back, and nobody has come further. The leader may have kept a vote for what it
// has shown to nobody else yet, so with k > 0 the replica gets a new key, unless nobody can give it one.
func TestCopiesGetNewKeys(t *testing.T) {
	t.Parallel()
	for _, g := range []group.Group{group.MustNew(1, 0), group.MustNew(0, 1), group.MustNew(1, 1), group.MustNew(2, 1)} {
		for _, doubt := range []bool{false, true} {
			for _, fresh := range []bool{false, true} {
				want := Complete
				if g.K() > 0 && !doubt && !fresh {
					want = Forgotten
				}
				m := Memory{Self: 1, Group: g, Said: 3, New: fresh}
				var all []Witness
				for id := range g.Others(1).All() {
					all = append(all, Witness{Replica: id, Heard: heard(g, g.All()), At: &Position{}, Doubts: doubt})
					if v, _ := m.goesOn(all); v != want && v != Undecided {
						t.Errorf("%s, all doubt: %v, new: %v: verdict %d after %d answers", g, doubt, fresh, v, len(all))
					}
				}
				if v, _ := m.goesOn(all); v != want {
					t.Errorf("%s, all doubt: %v, new: %v: verdict %d", g, doubt, fresh, v)
				}
			}
		}
	}
}

// TestLiarsDoNotSpareCopiesTheirKey: f liars answer a copy first, and say that they doubt themselves. Whoever answers
// after them, it goes on in no order without a new key: the others can give it one.
func TestLiarsDoNotSpareCopiesTheirKey(t *testing.T) {
	t.Parallel()
	for _, g := range []group.Group{group.MustNew(1, 1), group.MustNew(1, 2), group.MustNew(2, 1)} {
		m := Memory{Self: 1, Group: g, Said: 3}
		for liars := range g.F() + 1 {
			var all []Witness
			for id := range g.Others(1).All() {
				doubts := len(all) < liars
				all = append(all, Witness{Replica: id, Heard: heard(g, g.All()), At: &Position{}, Doubts: doubts})
				if v, _ := m.Judge(all); v != Undecided && v != Forgotten {
					t.Errorf("%s, %d doubt themselves: verdict %d after %d answers", g, liars, v, len(all))
				}
			}
			if v, _ := m.Judge(all); v != Forgotten {
				t.Errorf("%s, %d doubt themselves: verdict %d", g, liars, v)
			}
		}
	}
}

// goesOn is Judge for tests that only want to know whether a replica goes on: then it is Complete.
func (m Memory) goesOn(all []Witness) (Verdict, group.ID) {
	v, by := m.Judge(all)
	if v == Assumed {
		v = Complete
	}
	return v, by
}

// TestSureOfItself: a replica that others have shown to remember everything is as certain as any. One that went on
// because nobody could have given it a new key says that it may have forgotten something, until it executes.
func TestSureOfItself(t *testing.T) {
	t.Parallel()
	m := Memory{Self: 2, Group: group.MustNew(1, 0), Said: 3}
	for _, test := range []struct {
		doubts bool // all others do
		isNew  bool
		want   Verdict
	}{{false, false, Complete}, {true, false, Assumed}, {true, true, Complete}} {
		m.New = test.isNew
		var all []Witness
		for _, id := range []group.ID{1, 3, 4} {
			all = append(all, Witness{Replica: id, Heard: heard(m.Group, m.Group.All()), At: &Position{}, Doubts: test.doubts})
		}
		v, _ := m.Judge(all)
		if v != test.want {
			t.Errorf("others doubt themselves: %t: verdict %d, want %d", test.doubts, v, test.want)
		}
		s := core.Status{Heard: []uint64{0, 0, 0, 0}}
		w := Testify(m.Self, &s, Position{}, false, &Certainty{Sure: v == Complete, Heard: s.Heard})
		if w.Doubts != (test.want == Assumed) {
			t.Errorf("verdict %d: it says that it doubts itself: %t", v, w.Doubts)
		}
	}
}

// TestBlankNeverSigns: whatever its peers answer, a blank replica waits or gets a new key. It gets one as soon as a
// quorum of them is certain, and f peers cannot make it ask for one.
func TestBlankNeverSigns(t *testing.T) {
	t.Parallel()
	for _, g := range []group.Group{group.MustNew(1, 0), group.MustNew(1, 1), group.MustNew(2, 0)} {
		m := Memory{Self: group.ID(g.N()), Group: g, Blank: true}
		for answers := range g.N() {
			for certain := range answers + 1 {
				for knowing := range answers + 1 {
					var all []Witness
					for i := range answers {
						w := Witness{Replica: group.FromIndex(i), Heard: make([]uint64, g.N()), At: &Position{},
							Doubts: i >= certain}
						if i < knowing {
							w.Heard = heard(g, g.All())
						}
						all = append(all, w)
					}
					want := Undecided
					if certain >= g.Quorum() || knowing > g.F() {
						want = Forgotten
					}
					if v, _ := m.Judge(all); v != want {
						t.Errorf("%s, %d answers, %d certain, %d have heard of it: verdict %d, want %d", g, answers,
							certain, knowing, v, want)
					}
				}
			}
		}
	}
}
