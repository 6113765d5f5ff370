//go:build !race

package rules_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/internal/engine/rules"
)

// TestSlowDisks: however long each commit takes at all replicas, a correct leader keeps its place, and every update is
// executed. What the leader may take follows from round trips, and these contain what a proposal has to wait for.
func TestSlowDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for number := 1; number <= rules.Newest; number++ {
		for _, ms := range []int{0, 1, 5, 10, 20, 30, 50, 70, 100, 200, 350, 500} {
			t.Run(fmt.Sprintf("rules %d, %d ms", number, ms), func(t *testing.T) {
				t.Parallel()
				c := newCluster(t, number, 1, nil)
				disk := time.Duration(ms) * time.Millisecond
				c.commit = func() time.Duration { return disk }
				c.submit(c.all[1], 100, 47*time.Millisecond, 40*time.Second)
				submitted := c.all[1].Status().Lanes[1].Held
				c.run(20*disk + time.Second)
				for _, r := range c.all {
					if s := r.Status(); s.View != 1 || !s.Installed || s.Lanes[1].Executed < submitted || submitted < 40 {
						t.Errorf("%s is in view %d, installed %v, and has executed %d of %d requests; %+v", r.id, s.View, s.Installed,
							s.Lanes[1].Executed, submitted, s.Judgement)
					}
				}
			})
		}
	}
}
