package cpu

import "time"

// Costs corresponds to the public type sim.Costs, which documents the fields.
type Costs struct {
	Sign          time.Duration
	Verify        time.Duration
	Hash          time.Duration
	Code          time.Duration
	Step          time.Duration
	Frame         time.Duration
	Execute       time.Duration
	VerifyReplica time.Duration
}

// DefaultCosts were measured with sim.Calibrate, and rounded. docs/reference/performance.md lists them.
func DefaultCosts() Costs {
	return Costs{
		Sign: 23 * time.Microsecond, Verify: 50 * time.Microsecond, VerifyReplica: 17 * time.Microsecond,
		Hash: 1500 * time.Nanosecond, Code: 1500 * time.Nanosecond, Step: time.Microsecond,
		Frame: 8 * time.Microsecond, Execute: 3 * time.Microsecond,
	}
}
