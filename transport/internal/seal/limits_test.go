package seal

import (
	"errors"
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
)

// The limits of RFC 9001, 6.6, for AEAD_AES_128_GCM.
const rfcSealed, rfcFailed = 1 << 23, 1 << 52

// TestConfidentialityLimit: a key whose peer confirms it is replaced well before the limit. An unconfirmed key seals up
// to the limit and no further, until a confirmation allows the next key.
func TestConfidentialityLimit(t *testing.T) {
	t.Parallel()
	body := []byte("x")
	s, o := pair(1, wire.Timely)
	s.Arrived(1)
	s.counter = rfcSealed / 2
	if _, err := o.Open(2, nil, s.Seal(2, nil, body)); err != nil || o.current.phase != 1 {
		t.Errorf("a confirmed key after half of the limit: phase %d, %v", o.current.phase, err)
	}

	s, o = pair(1, wire.Timely)
	s.counter = rfcSealed - 1
	if _, err := o.Open(2, nil, s.Seal(2, nil, body)); err != nil || o.current.phase != 0 {
		t.Errorf("the last packet of an unconfirmed key: phase %d, %v", o.current.phase, err)
	}
	if packet := s.Seal(3, nil, body); len(packet) != 0 {
		t.Fatal("a key sealed a packet beyond the limit")
	}
	s.Arrived(2)
	if _, err := o.Open(4, nil, s.Seal(4, nil, body)); err != nil || o.current.phase != 1 {
		t.Errorf("after the confirmation: phase %d, %v", o.current.phase, err)
	}
}

// TestIntegrityLimit: failed attempts count across key updates, and after the limit not even a genuine packet opens.
func TestIntegrityLimit(t *testing.T) {
	t.Parallel()
	s, o := pair(1, wire.Timely)
	forge := func() {
		packet := s.Seal(2, nil, []byte("x"))
		packet[len(packet)-1]++
		if _, err := o.Open(2, nil, packet); !errors.Is(err, ErrForged) {
			t.Fatalf("a forged packet: %v", err)
		}
	}
	o.failed = rfcFailed - 2
	forge()
	s.Arrived(1)
	s.counter = phasePackets
	if _, err := o.Open(2, nil, s.Seal(2, nil, []byte("x"))); err != nil || o.current.phase != 1 {
		t.Fatalf("a genuine packet below the limit: phase %d, %v", o.current.phase, err)
	}
	forge()
	if _, err := o.Open(2, nil, s.Seal(2, nil, []byte("x"))); !errors.Is(err, ErrForged) {
		t.Errorf("a genuine packet at the limit: %v", err)
	}
}
