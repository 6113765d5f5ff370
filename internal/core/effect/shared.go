package effect

import "github.com/primebft/prime/internal/proto/wire"

// SharesPayloads reports whether buffered records point into a request of this many bytes, given the bytes of its
// payloads that take effect. Otherwise the payloads are copied. A large request occupies at least half of its
// allocation, unless it is inlined in a proposal; the core sets Pack.Bytes to 0 if that would retain too much.
func SharesPayloads(request, payloads int) bool {
	return request >= wire.LargeRequest && payloads >= request/3*2
}
