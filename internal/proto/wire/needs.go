package wire

import "github.com/primebft/prime/internal/proto/group"

// Needs is a consensus core's statement of the messages that it still has a use for. It is local to a replica. A filter
// in front of the core may drop a valid message only on this authority, never because of another message that it has
// seen: the core may have ignored that one. The zero value needs every message.
type Needs struct {
	Executed uint64   // votes are not needed up to this ordinal
	Ordered  uint64   // certificates are not needed up to this ordinal
	Farthest uint64   // the end of the window; the core requests later ordinals again when it gets there
	Proven   uint64   // shares of view-change proofs are not needed up to this view
	Requests Vector   // the last executed request of each origin; valid until the core's next step
	Leader   group.ID // of the current view, whose messages are the most urgent; 0 if unknown
}
