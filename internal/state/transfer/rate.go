package transfer

import "github.com/primebft/prime/internal/state/merkle"

// minRate keeps the pause between two blocks below the time after which a server forgets a silent replica.
const minRate = merkle.Size / 8

// RateFor returns the bytes per second of state that one peer is sent in a cluster with the given limits.origin_rate.
// That setting is 0 before rules 7.
func RateFor(originRate int) int64 {
	if originRate == 0 {
		return DefaultRate
	}
	return int64(min(max(originRate/2, minRate), DefaultRate))
}
