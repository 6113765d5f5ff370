package wire

import "time"

// The charges against an origin's rates. They are part of rules 7, because origins and their peers must count alike.
const (
	updateCharge = 64 // bytes for the client's key and the sequence number
	// The signature and the acknowledgements of a small request cost about as much as this many bytes and updates.
	leastBytes, leastUpdates = 1 << 10, 8
)

// OriginRates is what one origin may introduce per second: bytes take bandwidth, and updates take CPU time.
// A rate of 0 is no limit.
type OriginRates struct {
	Bytes, Updates int
}

// Cost returns the time that a request takes at these rates.
func (r OriginRates) Cost(m *PreorderRequest) time.Duration {
	bytes := 0
	for i := range m.Updates {
		bytes += UpdateCharge(len(m.Updates[i].Payload), m.Updates[i].Sig != Signature{})
	}
	return max(atRate(max(bytes, leastBytes), r.Bytes), atRate(max(len(m.Updates), leastUpdates), r.Updates))
}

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
