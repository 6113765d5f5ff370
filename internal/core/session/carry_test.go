package session

import (
	"bytes"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
)

// TestCarry: whatever has taken effect before a table is carried into another one does not do so again, and what is
// written of that is a table. One with at least as much room for each replica forgets nothing; since rules 3 a smaller
// one forgets only what is old, and here nothing is.
func TestCarry(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		table := New(small)
		type number struct {
			client int
			seq    uint64
		}
		done := map[number]bool{}
		for range rapid.IntRange(0, 100).Draw(t, "count") {
			n := number{rapid.IntRange(0, 9).Draw(t, "client"), clock + rapid.Uint64Range(0, 40).Draw(t, "seq")}
			if table.Execute(group.ID(rapid.IntRange(1, 4).Draw(t, "origin")), client(n.client), n.seq, now) == 0 {
				done[n] = true
			}
		}
		limits := Limits{Grace: time.Millisecond,
			Replicas: rapid.IntRange(1, 7).Draw(t, "replicas"), Sessions: rapid.IntRange(1, 40).Draw(t, "sessions")}
		next, recent := table.Carry(limits), rapid.Bool().Draw(t, "recent")
		if recent {
			next = table.CarryRecent(limits, now)
		}
		runs := 0
		for _, l := range table.lists {
			runs += int(l.count)
		}
		roomy := recent && runs <= limits.Left() || limits.Replicas >= small.Replicas && limits.Near() >= small.Near()
		for c := range 10 {
			for seq := clock; seq <= clock+40; seq++ {
				before, after := table.Executed(client(c), seq), next.Executed(client(c), seq)
				if before != 0 && after == 0 || roomy && before == 0 && after != 0 {
					t.Fatalf("client %d seq %d: %d before, %d after", c, seq, before, after)
				}
				if done[number{c, seq}] && after == 0 {
					t.Fatalf("client %d seq %d would take effect twice", c, seq)
				}
			}
		}
		state := next.AppendState(nil)
		if again, err := Parse(state, limits); err != nil || !bytes.Equal(again.AppendState(nil), state) {
			t.Fatalf("what was carried is written as something else: %v", err)
		}
	})
}

// TestCarryRecent: a faulty replica has filled its share with numbers of made-up clients that are nearly ten minutes
// ahead. Then more replicas are added, so each share is smaller. New clients whose clocks are right go on to be served,
// what took effect does not again, and the share is what it should be when those numbers are old.
func TestCarryRecent(t *testing.T) {
	t.Parallel()
	for _, sessions := range []int{16, 1024} {
		before, after := Limits{Replicas: 4, Sessions: sessions}, Limits{Replicas: 10, Sessions: sessions}
		table, ahead := New(before), clock+uint64(9*time.Minute/time.Microsecond)
		for i := range before.Far() {
			if why := table.Execute(1, client(i), ahead, now); why != 0 {
				t.Fatal(i, why)
			}
		}
		next, err := Parse(table.CarryRecent(after, now).AppendState(nil), after)
		if err != nil {
			t.Fatal(err)
		}
		if why := next.Execute(2, client(5000), clock, now); why != 0 {
			t.Errorf("sessions %d: a client whose clock is right is refused: %d", sessions, why)
		}
		for i := range before.Far() {
			if why := next.Execute(2, client(i), ahead, now); why != effect.Duplicate {
				t.Fatalf("sessions %d: client %d executes again: %d", sessions, i, why)
			}
		}
		if why := next.Execute(1, client(5001), ahead, now); why != effect.Crowded {
			t.Errorf("sessions %d: the faulty replica gets more room: %d", sessions, why)
		}
		later := now + int64(Ahead)
		for i := range before.Far() {
			if why := next.Execute(1, client(5001+i), uint64(later/1000)+2*next.limits.grace(), later); why != 0 {
				t.Fatalf("sessions %d: later its client %d is refused: %d", sessions, i, why)
			}
			if int(next.lists[1].count) == after.Far() {
				break
			}
		}
		if got := int(next.lists[1].count); got != after.Far() {
			t.Errorf("sessions %d: %d of its runs are left, want %d", sessions, got, after.Far())
		}
	}
}

// TestCarryRecentIsBounded: operators change the shares to and fro while a faulty replica fills each with new numbers.
func TestCarryRecentIsBounded(t *testing.T) {
	t.Parallel()
	table, made := New(Limits{Replicas: 4, Sessions: 64}), 0
	for i := range 40 {
		limits := Limits{Replicas: 4 + i%2*3, Sessions: 64 >> (i % 3)}
		state := table.CarryRecent(limits, now).AppendState(nil)
		var err error
		if table, err = Parse(state, limits); err != nil {
			t.Fatalf("change %d leaves what is no table: %v", i, err)
		}
		if table.Len() > limits.Left() {
			t.Fatalf("change %d leaves %d runs, more than %d", i, table.Len(), limits.Left())
		}
		for origin := range limits.Replicas {
			for table.Execute(group.FromIndex(origin), client(made), clock+uint64(made), now) == 0 {
				made += 2
			}
		}
		if _, err := Parse(table.AppendState(nil), limits); err != nil {
			t.Fatalf("after change %d: %v", i, err)
		}
	}
	if made == 0 {
		t.Error("nothing was tried")
	}
}

// TestCarryRecentKeepsWhatIsFarAhead: two of seven replicas are faulty and have filled their shares with new numbers,
// the larger part of them within Grace. Then operators make the table a sixteenth as large. What has to go is near, so
// clients whose clocks are right are served again after Grace, and not after ten minutes.
func TestCarryRecentKeepsWhatIsFarAhead(t *testing.T) {
	t.Parallel()
	before, after := Limits{Replicas: 7, Sessions: 1024}, Limits{Replicas: 7, Sessions: 64}
	table, made := New(before), 0
	grace := uint64(Grace / time.Microsecond)
	for _, liar := range []group.ID{1, 2} {
		for _, seq := range []uint64{clock + grace, clock + uint64(Ahead/time.Microsecond)} {
			for table.Execute(liar, client(made), seq, now) == 0 {
				made++
			}
		}
	}
	next := table.CarryRecent(after, now)
	if next.Len() != after.Left() {
		t.Fatalf("%d of %d runs are left, want %d", next.Len(), made, after.Left())
	}
	later := now + int64(Grace+time.Millisecond)
	if why := next.Execute(3, client(made), uint64(later/1000), later); why != 0 {
		t.Errorf("a client whose clock is right is refused after %v: %d", Grace, why)
	}
}
