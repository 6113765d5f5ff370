package file

import "testing"

// TestDamagedFormatNumber: no flipped bit makes a header look like that of a later format.
func TestDamagedFormatNumber(t *testing.T) {
	for _, salt := range []uint32{0, 7} {
		h := newHead([32]byte{1}, 1, salt)
		for bit := range 8 * h.size() {
			b := append(h.encode(), "a record"...)
			b[bit/8] ^= 1 << (bit % 8)
			if got, err := parseHead(b); err == nil {
				t.Errorf("bit %d of format %d: read as %+v", bit, h.format, got)
			}
		}
		h.format = Salted + 1
		if got, err := parseHead(h.encode()); err != nil || got.format != h.format {
			t.Errorf("a later format: %+v, %v", got, err)
		}
	}
}
