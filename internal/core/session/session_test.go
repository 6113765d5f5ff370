package session

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

const now = int64(1000 * time.Hour)

// clock is now as clients number by it.
const clock = uint64(now / 1000)

// small has four near runs for each replica, and one far run.
var small = Limits{Replicas: 4, Sessions: 4, Grace: time.Millisecond}

func client(i int) wire.ClientID { return wire.ClientID{byte(i + 1), byte(i >> 8)} }

// TestOnceEach: whatever the order of arrival, an update takes effect at most once, even after its session was
// forgotten and came back; and there are never more runs than may be.
func TestOnceEach(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		table, at := New(small), now
		type key struct {
			client int
			seq    uint64
		}
		done := map[key]bool{}
		for range rapid.IntRange(1, 400).Draw(t, "updates") {
			at += rapid.Int64Range(0, int64(time.Millisecond)).Draw(t, "later")
			k := key{rapid.IntRange(0, 30).Draw(t, "client"), clock - 1000 + rapid.Uint64Range(1, 5000).Draw(t, "seq")}
			if table.Execute(group.ID(rapid.IntRange(1, 4).Draw(t, "origin")), client(k.client), k.seq, at) == 0 {
				if done[k] {
					t.Fatalf("client %d executed %d twice", k.client, k.seq)
				}
				done[k] = true
			}
			if len(table.runs) > small.Most() {
				t.Fatalf("%d runs", len(table.runs))
			}
		}
	})
}

// TestAnyOrder: all numbers that are under way execute, in any order and through any replica, and in the end they are
// one run for each replica at most that began one.
func TestAnyOrder(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		table := New(Limits{Replicas: 4, Sessions: 1024})
		seqs, origins := make([]uint64, 1024), rapid.IntRange(1, 4).Draw(t, "origins")
		for i := range seqs {
			seqs[i] = clock + uint64(i)
		}
		for i, seq := range rapid.Permutation(seqs).Draw(t, "order") {
			for _, want := range []effect.Why{0, effect.Duplicate} {
				if why := table.Execute(group.ID(1+i%origins), client(0), seq, now); why != want {
					t.Fatalf("%d: %d, want %d", seq, why, want)
				}
			}
		}
		if runs := table.sessions[0].runs; origins == 1 && runs != 1 {
			t.Fatalf("%d runs", runs)
		}
	})
}

// TestRules is one case per rule of the package comment.
func TestRules(t *testing.T) {
	t.Parallel()
	table := New(small)
	const ahead, grace = uint64(Ahead / time.Microsecond), uint64(time.Millisecond / time.Microsecond)
	old := clock - 2*grace
	steps := []struct {
		origin group.ID
		client int
		seq    uint64
		want   effect.Why
		what   string
	}{
		{1, 0, old, 0, "a first number"},
		{1, 0, old + 1, 0, "the next one"},
		{2, 0, old + 1, effect.Duplicate, "again, through another replica"},
		{1, 0, clock + ahead + 1, effect.Expired, "beyond the ceiling"},
		{4, 0, clock + ahead, 0, "at the ceiling, by a replica that lies"},
		{4, 9, clock + ahead, effect.Crowded, "another one of that replica"},
		{1, 0, clock, 0, "the client goes on by its clock"},
		{1, 1, clock, 0, "another client"},
		{1, 2, old - 1, 0, "a third, whose clock is slow"},
		{1, 3, clock, 0, "a fourth forgets the first run of the first client"},
		{1, 0, old + 1, effect.Expired, "that is its floor now"},
		{1, 4, clock, effect.Crowded, "nothing else is old enough"},
		{2, 4, old, 0, "another replica has room, and no floor is in the way"},
		{1, 1, clock + 1, 0, "a run goes on although there is no room"},
	}
	for _, s := range steps {
		if got := table.Execute(s.origin, client(s.client), s.seq, now); got != s.want {
			t.Errorf("%s: client %d seq %d: %d, want %d", s.what, s.client, s.seq, got, s.want)
		}
	}
	later := now + int64(time.Second)
	for i := range 4 {
		if why := table.Execute(1, client(10+i), clock+uint64(time.Second/time.Microsecond), later); why != 0 {
			t.Errorf("a second later: %d", why)
		}
	}
	if why := table.Execute(3, client(3), clock, later); why != effect.Expired {
		t.Errorf("a client that was forgotten executes again: %d", why)
	}
	if used := table.Used(client(0), now); used != clock {
		t.Errorf("the first client has used %d, want %d: what lies ahead does not count", used, clock)
	}
}

// TestManyRuns: a tree of runs stays balanced, whatever is added to it and taken out.
func TestManyRuns(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		table, at := New(Limits{Replicas: 4, Sessions: 200, Grace: time.Millisecond}), now
		step := rapid.Uint64Range(2, 5).Draw(t, "step")
		for i := range uint64(2000) {
			seq := clock + i*step
			if i%7 == 0 {
				seq = clock + rapid.Uint64Range(1, 10000).Draw(t, "seq")
			}
			at += int64(step) * 1000
			table.Execute(group.ID(1+i%4), client(0), seq, at)
		}
		s := table.sessions[0]
		if runs, deep := table.depth(t, s.root); runs != int(s.runs) || deep > 2*11 {
			t.Fatalf("%d runs of %d, %d deep", runs, s.runs, deep)
		}
	})
}

// depth checks the order and the levels of a tree, counts its runs and says how deep it is.
func (t *Table) depth(c *rapid.T, p place) (runs, deep int) {
	if p == 0 {
		return 0, 0
	}
	r := t.at(p)
	if r.left != 0 && t.at(r.left).to >= r.from || r.right != 0 && t.at(r.right).from <= r.to {
		c.Fatalf("runs out of order")
	}
	if t.level(r.left)+1 != r.level || t.level(r.right) > r.level || t.level(r.right)+1 < r.level {
		c.Fatalf("level %d above %d and %d", r.level, t.level(r.left), t.level(r.right))
	}
	lefts, left := t.depth(c, r.left)
	rights, right := t.depth(c, r.right)
	return lefts + rights + 1, max(left, right) + 1
}

// BenchmarkExecute is 65,536 clients in turn, each with consecutive numbers.
func BenchmarkExecute(b *testing.B) {
	table := New(Limits{Replicas: 4, Sessions: 1 << 16})
	for i := 0; b.Loop(); i++ {
		if why := table.Execute(group.ID(1+i%4), client(i%(1<<16)), clock+uint64(i>>16), now); why != 0 {
			b.Fatal(why)
		}
	}
}
