package wire

// The charges against limits.origin_rate. They are part of rules 7, because origins and their peers must count alike.
const (
	updateCharge       = 64      // for the client's key and the sequence number
	leastRequestCharge = 1 << 10 // for the signature and the acknowledgements of a small request
)

// UpdateCharge returns the number of bytes that an update counts against the rate of its origin.
func UpdateCharge(payload int, signed bool) int {
	if signed {
		payload += len(Signature{})
	}
	return payload + updateCharge
}

// Charge returns the number of bytes that the request counts against the rate of its origin.
func (m *PreorderRequest) Charge() int {
	bytes := 0
	for i := range m.Updates {
		bytes += UpdateCharge(len(m.Updates[i].Payload), m.Updates[i].Sig != Signature{})
	}
	return max(bytes, leastRequestCharge)
}
