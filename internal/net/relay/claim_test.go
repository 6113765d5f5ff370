package relay

import (
	"bytes"
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestReleasedClaims: both released forms name the source of a frame until the frame has been received.
func TestReleasedClaims(t *testing.T) {
	t.Parallel()
	type named []byte
	a, b, _ := two(t, 1)
	now, signed := clock.Instant(2*time.Second), 0
	for _, class := range []wire.Class{wire.Bounded, wire.Bulk} {
		a.Send(now, Message{From: 1, To: group.SetOf(2), Class: class, Bytes: []byte("message")})
	}
	frames := exchange(t, a, b, now)
	_, fresh, _ := two(t, 1)
	for _, frame := range frames {
		if frame[0] != kindAged && frame[0] != kindSegment {
			continue
		}
		signed++
		for _, args := range [][]any{{frame}, {named(frame)}, {now, 1, frame}, {0, 1, frame}, {2e9, 1, named(frame)}} {
			if got := fresh.Claims(args...); !bytes.Equal(got, key(1).Public().(ed25519.PublicKey)) {
				t.Errorf("Claims%v of a new frame is %x, want the key of node 1", args, got)
			}
			if got := b.Claims(args...); got != nil {
				t.Errorf("Claims%v of a received frame is %x, want nil", args, got)
			}
		}
		for _, args := range [][]any{{}, {nil}, {1}, {1, frame}, {"now", 1, frame}, {now, 9, frame}, {now, 1, nil}} {
			if got := fresh.Claims(args...); got != nil {
				t.Errorf("Claims%v is %x, want nil", args, got)
			}
		}
	}
	if signed != 2 {
		t.Errorf("%d signed frames were sent, want 2", signed)
	}
}
