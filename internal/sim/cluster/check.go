package cluster

import (
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/storage"
)

// invariants are checked in all modes, on every output of a correct replica. An error continues the replica's name.
var invariants = []func(r *Replica, out *host.Output) error{
	checkNotDiverged,
	checkWAL,
	checkEvidence,
}

// checkNotDiverged requires that Byzantine replicas cause no dispute among equal states.
func checkNotDiverged(r *Replica, out *host.Output) error {
	if out.Diverged != nil && r.Machine.NewApp == nil {
		return fmt.Errorf("has diverged: %+v", out.Diverged)
	}
	if len(out.Dissent) > 0 && !slices.ContainsFunc(r.Epoch.Members, func(m *Machine) bool { return m.NewApp != nil }) {
		return fmt.Errorf("takes its state for disputed: %+v", out.Dissent[0])
	}
	return nil
}

// checkWAL lets the WAL fail only on a disk that a fault has filled.
func checkWAL(r *Replica, out *host.Output) error {
	if out.Failed != nil && (!errors.Is(out.Failed, storage.ErrFull) || !r.Machine.Disk.Limited()) {
		return fmt.Errorf("stops because of its write-ahead log: %w", out.Failed)
	}
	return nil
}

func checkEvidence(r *Replica, out *host.Output) error {
	for i := range out.Evidence {
		e := out.Evidence[i].First
		if m := r.Epoch.Members[e.Sender.Index()]; !m.ByzantineIn(r.Epoch) && m.Forgetful != r.Epoch {
			return fmt.Errorf("blacklists the correct replica %s because of two %s", e.Sender, e.Kind)
		}
	}
	return nil
}

// Observe implements driver.Checker.
func (r *Replica) Observe(out *host.Output) bool {
	for i := 0; r.CPU != nil && i < len(out.Certified); i++ {
		r.Setup.Verifier.Certified(out.Certified[i].ID, out.Certified[i].Digest)
	}
	c := r.Machine.Cluster
	if r.Machine.Byzantine() {
		return r.mode.OnOutput(out)
	}
	for _, check := range invariants {
		if err := check(r, out); err != nil {
			c.Fatalf("%s %v", r, err)
			return false
		}
	}
	if out.Failed != nil {
		c.Logf("%s stops: %v", r, out.Failed)
		r.Machine.Stop()
		return false
	}
	for i := range out.Events {
		if e := &out.Events[i]; e.Kind == trace.Installed && e.View > r.Epoch.View {
			r.Epoch.View = e.View
			c.Logf("%s installs view %d", r, e.View)
		}
	}
	return r.mode.OnOutput(out)
}

// Replayed implements driver.Checker.
func (r *Replica) Replayed(e *wal.Entry, out *effect.Output) error {
	if e == nil {
		r.Machine.Stats.Images++
	}
	r.mode.OnReplay(out)
	return nil
}

// Delivered implements driver.Checker.
func (r *Replica) Delivered(d *effect.Delivery) {
	if d.Quiet || r.Machine.Byzantine() {
		return
	}
	if r.CPU != nil {
		r.CPU.Execute(d)
	}
	if r.Machine.NewApp != nil {
		r.mode.OnExecute(d, false)
	} else if first, err := r.Epoch.History.record(r.Epoch, &r.Machine.App, d); err != nil {
		r.Machine.Cluster.Fatalf("%s %v", r, err)
	} else {
		r.mode.OnExecute(d, first)
	}
}

// Fail implements driver.Checker.
func (r *Replica) Fail(format string, args ...any) {
	r.Machine.Cluster.Fatalf("epoch %d: %s", r.Epoch.Cluster.Epoch, fmt.Sprintf(format, args...))
}
