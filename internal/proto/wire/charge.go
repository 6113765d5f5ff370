package wire

import "time"

// The charges against an origin's rates. They are part of rules 7, because origins and their peers must count alike.
const (
	updateCharge = 64 // bytes for the client's key and the sequence number
	// The signature and the acknowledgements of a small request cost about as much as this many bytes and updates.
	leastBytes, leastUpdates = 1 << 10, 8
)

// verificationCharge is the number of updates that take about as much CPU time as verifying one signature.
const verificationCharge = 8

// OriginRates is what one origin may introduce per second: bytes take bandwidth, and updates take CPU time.
// A rate of 0 is no limit.
type OriginRates struct {
	Bytes, Updates int
}

// Cost returns the time that a request takes at these rates. It includes the votes of reconfiguration certificates,
// which every replica verifies. A replica can skip the client signatures of a certified request, so they do not count.
func (r OriginRates) Cost(m *PreorderRequest) time.Duration {
	bytes, updates := 0, len(m.Updates)
	for i := range m.Updates {
		bytes += UpdateCharge(len(m.Updates[i].Payload), m.Updates[i].Sig != Signature{})
		if u := &m.Updates[i]; u.Verdict != Unverified {
			updates += verificationCharge * (len(u.Payload) / len(Signature{}))
		}
	}
	return max(atRate(max(bytes, leastBytes), r.Bytes), atRate(max(updates, leastUpdates), r.Updates))
}

// InlinedCost is Cost for a request in a proposal, whose client signatures every replica verifies.
func (r OriginRates) InlinedCost(m *PreorderRequest) time.Duration {
	return max(r.Cost(m), atRate(verificationCharge*m.Checks(), r.Updates))
}

// ByteCost returns the time that so many bytes take.
func (r OriginRates) ByteCost(bytes int) time.Duration { return atRate(bytes, r.Bytes) }

func atRate(amount, rate int) time.Duration {
	if rate == 0 {
		return 0
	}
	return time.Duration(amount) * time.Second / time.Duration(rate)
}

// UpdateCharge returns the number of bytes that an update counts against OriginRates.Bytes.
func UpdateCharge(payload int, signed bool) int {
	if signed {
		payload += len(Signature{})
	}
	return payload + updateCharge
}

// Examine calls examine with the updates that could end the epoch, and returns the sum of its results. An offer has no
// such update. If one is set, only the first update that gets a verdict counts.
func (m *PreorderRequest) Examine(examine func(*Update) int, one bool) (verified int) {
	for i := 0; i < len(m.Updates) && !m.Offered(); i++ {
		if verified += examine(&m.Updates[i]); one && m.Updates[i].Verdict != Unverified {
			break
		}
	}
	return verified
}
