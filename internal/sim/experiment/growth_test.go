package experiment

import (
	"testing"
	"time"

	"github.com/primebft/prime/config"
)

// sharedMachine is a new cluster of the preset local with 100 clients per replica. All replicas share one CPU.
func sharedMachine(replicas int) Experiment {
	e := LANExperiment(replicas, 100*replicas)
	e.Node, _ = config.PresetLocal.NodeFor(replicas)
	e.Limits, e.Payload = config.PresetLocal.Limits(replicas), 300
	c := &e.Costs
	for _, cost := range []*time.Duration{&c.Sign, &c.VerifyReplica, &c.Frame, &c.Hash, &c.Step, &c.Execute} {
		*cost *= time.Duration(replicas)
	}
	e.WarmUp, e.Measure = 400*time.Millisecond, 400*time.Millisecond
	return e
}

// TestSharedMachineSavesMessages counts the messages per update with and without each adaptation to a shared machine.
func TestSharedMachineSavesMessages(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for _, c := range []struct {
		name     string
		replicas int
		remove   func(*Experiment)
		factor   float64 // by which the messages must then grow
	}{
		{"longer waits", 13, func(e *Experiment) { e.Node.Preset = config.PresetLAN }, 3},
		{"larger proposals", 7, func(e *Experiment) { e.Limits.NamedBytes = 0 }, 2},
	} {
		e := sharedMachine(c.replicas)
		with := measured(t, e)
		c.remove(&e)
		without := measured(t, e)
		t.Logf("%s: %.2f messages per update and %.0f updates/s; without: %.2f and %.0f", c.name, with.Messages,
			with.ThroughputPerS, without.Messages, without.ThroughputPerS)
		if without.Messages < c.factor*with.Messages || with.ThroughputPerS < without.ThroughputPerS || with.Views != 1 {
			t.Errorf("%s: want %v times fewer messages, no less throughput, and one view; there were %d",
				c.name, c.factor, with.Views)
		}
	}
}

// TestSharedMachineUnderAttack: the waits follow the duration of an ordinal, which Byzantine replicas can influence.
// They must not be able to drive the waits up to their limit.
func TestSharedMachineUnderAttack(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	e := sharedMachine(7)
	e.Clients, e.WarmUp = 350, time.Second
	e.Attack, e.selective, e.Faults = true, true, []string{"reconciliation"}
	with := measured(t, e).LatencyMS
	e.Node.Preset = config.PresetLAN
	without := measured(t, e).LatencyMS
	t.Logf("mean latency: %.0f ms, and %.0f ms with fixed waits", with.Mean, without.Mean)
	if with.Mean == 0 || with.Mean > 1.5*without.Mean {
		t.Error("the longer waits help the attack")
	}
}
