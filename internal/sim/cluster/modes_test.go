package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/epochs"
	"github.com/primebft/prime/internal/sim/latency"
	"github.com/primebft/prime/internal/sim/simtest"
	"github.com/primebft/prime/internal/sim/soak"
)

// modes run a short simulation each, and return its violation or "<nil>".
var modes = map[string]func(seed uint64) string{
	"soak": func(seed uint64) string {
		return fmt.Sprint(soak.Run(soak.Options{Seed: seed, Long: 30 * time.Second}).Violation)
	},
	"epochs": func(seed uint64) string { return fmt.Sprint(epochs.Run(epochs.Options{Seed: seed}).Violation) },
	"latency": func(seed uint64) string { // seeds 25 to 36 have an outage
		r, err := latency.Run(context.Background(), latency.Options{Seed: 24 + seed, Length: 4 * time.Second})
		return cmp.Or(r.Violation, fmt.Sprint(err))
	},
}

// replace sets a list for the rest of a test, which must not be parallel.
func replace[T any](t *testing.T, list *[]T, with T) {
	was := *list
	*list = []T{with}
	t.Cleanup(func() { *list = was })
}

func TestCheckReachesAllModes(t *testing.T) {
	replace(t, cluster.Invariants, func(*cluster.Replica, *host.Output) error { return errors.New("fails a new check") })
	for name, run := range modes {
		if got := run(1); !strings.Contains(got, "fails a new check") {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

// TestSeveredReplicasAreNotHeard: no mode makes progress if all messages of correct replicas are lost.
func TestSeveredReplicasAreNotHeard(t *testing.T) {
	simtest.NotUnderRace(t)
	replace(t, cluster.Invariants, func(r *cluster.Replica, out *host.Output) error {
		if r.Severed = true; len(out.Deliver) > 0 {
			return errors.New("hears its peers")
		} else if time.Duration(r.Now()) > 2*time.Second {
			return errors.New("hears nothing")
		}
		return nil
	})
	for name, run := range modes {
		if got := run(1); !strings.Contains(got, "hears nothing") {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

// TestFaultReachesAllModes injects faults that do not stop the process. The modes must allow for them unchanged.
func TestFaultReachesAllModes(t *testing.T) {
	simtest.NotUnderRace(t)
	slowDisk := func(m *cluster.Machine, d time.Duration) {
		m.Commit *= 100
		m.Cluster.After(d, func() { m.Commit /= 100 })
	}
	for i, inject := range []func(*cluster.Machine, time.Duration){slowDisk, (*cluster.Machine).Suspend} {
		for name, run := range modes {
			count := 0
			replace(t, cluster.Outages, func(m *cluster.Machine, d time.Duration) {
				count++
				inject(m, d)
			})
			for seed := uint64(1); seed <= 12 && count < 3; seed++ {
				if got := run(seed); got != "<nil>" {
					t.Errorf("fault %d, %s, seed %d: %s", i, name, seed, got)
				}
			}
			if count == 0 {
				t.Errorf("%s never injects fault %d", name, i)
			}
		}
	}
}
