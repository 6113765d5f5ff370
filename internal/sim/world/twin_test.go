package world

import "testing"

// TestTwinOfTransferPoints: a replica executes a transfer point of its own in the step in which it introduces another
// one. What its log has of that gives the same.
func TestTwinOfTransferPoints(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	if r := Run(Options{Seed: 5550180, Disks: true, compareAlways: true}); r.Violation != nil {
		t.Error(r.Violation)
	}
}

// TestTransferPointWaitsDuringInstallation: a replica installs a checkpoint while its transfer point waits for room in
// the window, and introduces it in the same step. Its replay must agree that the transfer point is in flight.
func TestTransferPointWaitsDuringInstallation(t *testing.T) {
	t.Parallel()
	if r := Run(Options{Seed: 284, Disks: true}); r.Violation != nil || r.Transfers == 0 {
		t.Errorf("%d state transfers: %+v", r.Transfers, r.Violation)
	}
}
