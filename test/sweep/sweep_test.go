//go:build !race

package sweep

import "testing"

// TestSweep runs the first scenarios of `make sweep`.
func TestSweep(t *testing.T) {
	o := Options{Applications: Applications(), Scenarios: 300}
	if testing.Short() {
		o.Scenarios, o.Operation = 6, "reconfigure"
	}
	Run(t, o)
}
