package gateway

import "sync/atomic"

// Stats counts what happened at the gateway since it started, and what is there now.
type Stats struct {
	Accepted    uint64 `json:"accepted"`     // connections
	Evicted     uint64 `json:"evicted"`      // half-open connections that gave way
	Refused     uint64 `json:"refused"`      // connections that did not become a session
	Slow        uint64 `json:"slow"`         // sessions cut off because they did not read
	Malformed   uint64 `json:"malformed"`    // sessions cut off for what they sent
	Submitted   uint64 `json:"submitted"`    // updates that the backend took
	Turned      uint64 `json:"turned"`       // updates refused
	Replies     uint64 `json:"replies"`      // replies queued for clients
	Deferred    uint64 `json:"deferred"`     // those of them that caused no write
	Signatures  uint64 `json:"signatures"`   // made for batches of replies
	HalfOpen    int    `json:"half_open"`    // connections without a handshake
	Connections int    `json:"connections"`  // sessions
	Clients     int    `json:"clients"`      // distinct keys among them
	QueuedBytes int    `json:"queued_bytes"` // updates that wait for the backend
}

type counters struct {
	accepted, evicted, refused, slow, malformed, submitted, turned, replies, deferred, signatures atomic.Uint64
}

// Stats returns the counters.
func (g *Gateway) Stats() Stats {
	c := &g.stats
	s := Stats{
		Accepted: c.accepted.Load(), Evicted: c.evicted.Load(), Refused: c.refused.Load(), Slow: c.slow.Load(),
		Malformed: c.malformed.Load(), Submitted: c.submitted.Load(), Turned: c.turned.Load(),
		Replies: c.replies.Load(), Deferred: c.deferred.Load(), Signatures: c.signatures.Load(),
		HalfOpen: g.waiting.Len(),
	}
	s.Connections, s.Clients = g.clients.len()
	s.QueuedBytes = g.lanes.queued()
	return s
}
