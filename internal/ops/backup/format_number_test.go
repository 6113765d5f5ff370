package backup

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"testing"
)

// TestDamagedFormatNumber: the checksum distinguishes a damaged number from a later format.
func TestDamagedFormatNumber(t *testing.T) {
	t.Parallel()
	dir, c, from := t.TempDir(), cluster("r"), checkpoint(t, "state")
	b := encoded(t, prove(c, targetOf(from), said(c, "r", from, 1, 3)), from)
	_, end, err := readDescription(bytes.NewReader(b), int64(len(b)))
	if err != nil {
		t.Fatal(err)
	}
	b[len(magic)] ^= 2
	if _, err := checked(t, dir, b); !errors.Is(err, ErrDamaged) {
		t.Errorf("a flipped bit: %v", err)
	}
	sum := sha256.Sum256(b[:end-sha256.Size])
	copy(b[end-sha256.Size:], sum[:])
	if _, err := checked(t, dir, b); !errors.Is(err, ErrOther) {
		t.Errorf("a later format: %v", err)
	}
}
