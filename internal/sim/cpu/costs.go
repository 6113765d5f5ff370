package cpu

import "time"

// Costs are the CPU times of a replica's operations on one core.
type Costs struct {
	Sign    time.Duration `json:"sign_ns"`    // creating one signature
	Verify  time.Duration `json:"verify_ns"`  // verifying one signature of a client
	Hash    time.Duration `json:"hash_ns"`    // hashing 1 KiB, and encoding, decrypting or decoding it
	Code    time.Duration `json:"code_ns"`    // erasure-coding or reconstructing 1 KiB of a request
	Step    time.Duration `json:"step_ns"`    // one step of the protocol core
	Frame   time.Duration `json:"frame_ns"`   // writing or reading one message
	Execute time.Duration `json:"execute_ns"` // recording one update and delivering it to the application
	// VerifyReplica is the time to verify one signature of a replica. It is less than Verify, because replicas keep
	// precomputed tables for each other's keys.
	VerifyReplica time.Duration `json:"verify_replica_ns"`
}

// DefaultCosts are rounded times of one core. The benchmarks of crypto/sign, crypto/erasure, proto/wire, core and
// transport/mesh measure these operations, and docs/internals/experiments.md lists the costs.
func DefaultCosts() Costs {
	return Costs{
		Sign: 23 * time.Microsecond, Verify: 50 * time.Microsecond, VerifyReplica: 17 * time.Microsecond,
		Hash: 1500 * time.Nanosecond, Code: 1500 * time.Nanosecond, Step: time.Microsecond,
		Frame: 8 * time.Microsecond, Execute: 3 * time.Microsecond,
	}
}
