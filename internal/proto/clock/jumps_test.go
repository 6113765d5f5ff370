package clock

import (
	"testing"
	"time"
)

// TestJumps: sleep and a calendar that is set are told apart where the machine knows how long it slept; elsewhere all that the calendar
// goes forward is taken for sleep.
func TestJumps(t *testing.T) {
	t.Parallel()
	const hour = time.Hour
	for _, c := range []struct {
		name          string
		moved, asleep time.Duration // in all, after another hour of both
		told          bool
		want          Jumps
	}{
		{"nothing", hour, hour, true, Jumps{hour, 0}},
		{"less than is notable", hour + notable - 1, hour, true, Jumps{hour, 0}},
		{"slept", 3 * hour, 3 * hour, true, Jumps{3 * hour, 0}},
		{"set forward", 3 * hour, hour, true, Jumps{hour, 2 * hour}},
		{"set back", -hour, hour, true, Jumps{hour, -2 * hour}},
		{"slept and set", 5 * hour, 2 * hour, true, Jumps{2 * hour, 3 * hour}},
		{"forward, without being told", 3 * hour, 0, false, Jumps{3 * hour, 0}},
		{"back, without being told", -hour, 0, false, Jumps{hour, -2 * hour}},
	} {
		before := known{}.next(hour, hour, true)
		if !c.told {
			before = known{}.next(hour, 0, false)
		}
		if got := before.next(c.moved, c.asleep, c.told).Jumps; got != c.want {
			t.Errorf("%s: %+v, want %+v", c.name, got, c.want)
		}
	}
}

// TestPretend: a clock tells of what has happened since it started, in all. Here nothing has but what the test says.
func TestPretend(t *testing.T) {
	t.Parallel()
	r := NewRealAt(Instant(time.Hour))
	want := Jumps{}
	for _, j := range []Jumps{{}, {Slept: 2 * time.Hour}, {Set: -3 * time.Minute}, {Set: 11 * time.Minute}, {time.Minute, time.Hour}} {
		r.Pretend(j)
		want = Jumps{want.Slept + j.Slept, want.Set + j.Set}
		got := r.Jumps()
		if (got.Slept-want.Slept).Abs() >= notable || (got.Set-want.Set).Abs() >= notable {
			t.Errorf("after %+v: %+v, want %+v", j, got, want)
		}
	}
}
