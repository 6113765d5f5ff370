package rejuvenate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/ops/survey"
)

// runDisturbed is run with an intruder who acts whenever a replica has returned.
func (w *world) runDisturbed(p Plan, long time.Duration, returned func(id int)) error {
	m, err := Open(w.dir, w.cluster)
	if err != nil {
		w.t.Fatal(err)
	}
	defer m.Close()
	p.Patience, p.Pause = 10*time.Second, membership.RenewalPause
	ctx, cancel := context.WithTimeout(w.t.Context(), long)
	defer cancel()
	return (&Schedule{Plan: p, World: w, Memory: m, Tell: func(e Event) {
		for i := range w.said {
			w.said[i].Leader = 0 // world.Clean objects to cleaning a leader, which is allowed here
		}
		if e.Event == EventReturned {
			returned(e.Replica)
		}
	}}).Run(ctx)
}

func TestSickReplicaPostponesNoTurn(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		const victim, rounds = 3, 4
		err := w.runDisturbed(Plan{Every: time.Hour}, (1+5*rounds)*time.Hour-time.Second, func(id int) {
			if id == victim {
				w.in(time.Minute, func() { w.said[victim-1].Err = errAway })
			}
		})
		turns := make([]int, 6)
		for _, id := range w.order {
			turns[id-1]++
		}
		want := []int{rounds, rounds, 1 + 5*rounds, rounds, rounds, rounds}
		if !errors.Is(err, context.DeadlineExceeded) || !slices.Equal(turns, want) {
			w.t.Errorf("turns by replica %v, want %v: %v", turns, want, err)
		}
		if late := w.at[len(w.at)-1] - 5*rounds*time.Hour; late > time.Minute {
			w.t.Errorf("the last regular turn is %s late", late)
		}
	})
}

// The intruder disturbs a replica as soon as one has returned, so that no other can be taken down.
func TestConstantDisturbanceIsAnError(t *testing.T) {
	for _, plan := range []Plan{{Once: true}, {Every: time.Hour}} {
		for _, victims := range [][]int{{3}, {3, 4}} {
			t.Run(fmt.Sprint(plan.Once, victims), func(t *testing.T) {
				inWorld(t, 1, 1, func(w *world) {
					err := w.runDisturbed(plan, 6*time.Hour, func(int) {
						w.said[victims[len(w.order)%len(victims)]-1].Err = errAway
					})
					if !strings.Contains(fmt.Sprint(err), "r3 is unhealthy again") || len(w.order) != 2*len(victims) {
						w.t.Errorf("turns %v: %v", w.order, err)
					}
				})
			})
		}
	}
}

func TestReplacementPostponesNoTurn(t *testing.T) {
	inWorld(t, 1, 0, func(w *world) {
		for range 12 { // the scheduler restarts before each turn
			_ = w.runDisturbed(Plan{Every: time.Hour}, time.Hour-time.Second, func(id int) {
				if id == 3 {
					w.cluster.Replicas[2].Identity = w.key()
					rotatesItself(w, 3)
				}
			})
		}
		if len(w.order) != 12 || !slices.Equal(w.order[4:], w.order[:8]) {
			w.t.Errorf("turns %v, want three equal rounds", w.order)
		}
	})
}

// The intruder answers with a key of its own, in the epoch that the cleaned replica's rotation is ending.
func TestKeyOfEndingEpochIsNoReturn(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		ending := func(ordinal uint64) {
			for i := range w.said {
				w.said[i].Ending = ordinal
			}
		}
		w.in(time.Second, func() {
			rotatesItself(w, 3)
			w.said[2].Err = nil
			ending(7)
		})
		w.in(w.away, func() { ending(0) })
		_ = w.run(Plan{Every: time.Hour}, time.Minute)
		if !slices.ContainsFunc(w.events, func(e Event) bool { return e.Event == EventReturned && e.Epoch == 3 }) {
			w.t.Errorf("want a return in epoch 3: %+v", w.events)
		}
	})
}

func TestMovedIdentityIsReported(t *testing.T) {
	t.Parallel()
	var warnings []string
	f := Fleet{known: trusted{Cluster: newWorld(t, 1, 0).cluster}, Warn: func(s string) { warnings = append(warnings, s) }}
	current := &survey.Running{Cluster: f.known.Cluster}
	current.Epoch, current.Replicas, f.memory = 2, slices.Clone(current.Replicas), &Memory{}
	current.Replicas[1].DeviceKey = []byte{2}
	err := f.adopt(t.Context(), current)
	if err != nil || len(warnings) != 1 || !strings.Contains(warnings[0], "device_key of r2") {
		t.Errorf("warnings %q: %v", warnings, err)
	}
}
