package sweep

import "testing"

// TestSweep runs every operation, and a few faults. `make sweep` runs it with more scenarios.
func TestSweep(t *testing.T) {
	Run(t, Options{Applications: Applications(), Scenarios: 10})
}
