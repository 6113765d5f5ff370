package core

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestRequestsAreLimitedByOrderedTime: with a request in every ordinal, as a Byzantine origin can send them, the first
// takes effect and then one in each RequestPause. Other updates make no checkpoint due.
func TestRequestsAreLimitedByOrderedTime(t *testing.T) {
	t.Parallel()
	for payload, want := range map[string]int{"request": 12, "other": 0} {
		r, due := &Replica{}, 0
		r.CheckpointOn(func(u *wire.Update) bool { return string(u.Payload) == "request" })
		for ordinal := range uint64(600) {
			r.time += int64(100 * time.Millisecond)
			r.since.ordinals++
			if r.requested(&effect.Delivery{Ordinal: ordinal + 1, Updates: []wire.Update{{}, {Payload: []byte(payload)}}}) {
				r.since, r.checkpointed = progress{}, r.time
				due++
			}
		}
		if due != want {
			t.Errorf("%q: %d checkpoints are due in a minute, want %d", payload, due, want)
		}
	}
}
