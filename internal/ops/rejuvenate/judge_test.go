package rejuvenate

import (
	"errors"
	"strings"
	"testing"
)

// TestProblems: what is wrong with a replica is found.
func TestProblems(t *testing.T) {
	t.Parallel()
	for says, wrong := range map[string]func(w *world){
		"connection refused": func(w *world) { w.said[2].Err = errAway },
		"it is joining":      func(w *world) { w.said[2].Doing = "joining" },
		"in epoch 9":         func(w *world) { w.said[2].Epoch = 9 },
		"3000 ordinals":      func(w *world) { w.said[2].Executed = 2000 },
		"proof that it is faulty": func(w *world) {
			w.said[0].Faulty, w.said[5].Faulty = []int{3}, []int{3}
		},
		"2 others are connected": func(w *world) {
			for i := range 4 {
				w.said[i].Connected = []int{1, 2, 4, 5, 6}
			}
		},
	} {
		w := newWorld(t, 1, 1)
		wrong(w)
		c, err := Judge(w.cluster, w.said)
		if err != nil || !strings.HasPrefix(c.Trouble(), "r3: ") || !strings.Contains(c.Trouble(), says) {
			t.Errorf("%v; %q does not say %q", err, c.Trouble(), says)
		}
	}
}

// TestLiars: whatever f replicas say, nothing is thought of others.
func TestLiars(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, 1)
	liar := &w.said[5]
	liar.Executed, liar.Ending, liar.Leader = 1<<63, 5, 2
	liar.Faulty, liar.Connected = []int{1, 2, 3, 4, 5}, nil
	c, err := Judge(w.cluster, w.said)
	if err != nil || c.Trouble() != "" || c.Replicas[1].Leads || !c.Replicas[0].Leads {
		t.Errorf("%v: %+v", err, c)
	}
	w.said[4].Err = errors.New("away") // k = 1
	if c, err = Judge(w.cluster, w.said); err != nil || c.Trouble() != "r5: away" {
		t.Errorf("%v: %q", err, c.Trouble())
	}
}

// A replica with a local fault goes first. Load blocks nothing, and a stalled cluster blocks everything.
func TestReportedHealth(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		r3, r4   string
		sick     int
		bearable bool
	}{{"busy", "busy", 0, true}, {"", "unknown", 0, true}, {"unhealthy", "ok", 1, true}, {"unavailable", "ok", 1, true},
		{"stalled", "ok", 1, true}, {"stalled", "stalled", 2, false}} {
		w := newWorld(t, 1, 2)
		w.said[2].Health, w.said[3].Health = test.r3, test.r4
		c, err := Judge(w.cluster, w.said)
		if err != nil || len(c.sick()) != test.sick || c.bearable() != test.bearable {
			t.Errorf("%+v: %q, %v", test, c.Trouble(), err)
		}
		if next, _ := (&Schedule{Memory: new(Memory)}).Next(c); test.sick == 1 && next.ID != 3 {
			t.Errorf("%+v: r%d is next", test, next.ID)
		}
	}
}
