package sign

import "github.com/primebft/prime/internal/proto/wire"

// A peer is charged for all the work that its messages cause, whether or not they are accepted. Lanes count in
// signature verifications; other work is counted in fractions of one. The weights are rounded up from the ratios on
// CPUs with SHA instructions.
const (
	signatureUnits = 256 // verifying one signature
	digestUnits    = 8   // allocating, parsing and hashing a small envelope
	hashUnits      = 2   // hashing up to two blocks, such as one node of a Merkle path
	unitBytes      = 256 // bytes that one unit hashes
)

// decodingUnits is the cost of decoding a frame.
func decodingUnits(bytes int, w wire.Work) int {
	return bytes/unitBytes + w.Digests*digestUnits + w.Items
}

// codingUnits is the cost of erasure-coding a request for n replicas and hashing the parts, which are up to three times
// its size. Computing the parity grows with n.
func codingUnits(bytes, n int) int { return (4 + n/8) * bytes / unitBytes }

// charge is the cost of what was inspected since the counters were reset, in signature verifications.
func (i *inspection) charge() int { return i.cost + i.units/signatureUnits }
