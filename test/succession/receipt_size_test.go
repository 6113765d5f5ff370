package succession

import (
	"flag"
	"testing"

	"github.com/primebft/prime/receipt"
)

var rotations = flag.Int("rotations", 6, "key rotations of one replica in TestReceiptsStaySmall")

// defaultReceiptSize returns the size of a new receipt, which must have all signatures and verify from an anchor.
func (c cluster) defaultReceiptSize(anchor string) int {
	c.t.Helper()
	conn := c.Client()
	defer conn.Close()
	result, err := conn.Submit(c.t.Context(), []byte("add"))
	c.must(err)
	r, err := receipt.Get(c.t.Context(), result)
	c.must(err)
	c.must(c.verifyReceipt(r, anchor))
	if len(r.Signatures) != 4 {
		c.t.Errorf("epoch %d: %d signatures", r.Epoch, len(r.Signatures))
	}
	c.t.Logf("epoch %d: %d bytes", r.Epoch, len(r.Encode()))
	return len(r.Encode())
}

// TestReceiptsStaySmall rotates the keys of running replicas. TestSizeAfterThousandRotations in package receipt has a
// longer history, and -rotations 1000 gives that to this test.
//
//make:test-long
func TestReceiptsStaySmall(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		first := c.saveAnchor()
		c.defaultReceiptSize(first)
		c.renewKeys(2)
		once := c.defaultReceiptSize(first)
		for range *rotations - 1 {
			c.renewKeys(2)
		}
		size := c.defaultReceiptSize(first)
		if size >= 16<<10 || size > once+512 {
			t.Errorf("%d bytes after one rotation, and %d after %d", once, size, *rotations)
		}
		for range 2 {
			before := size
			c.renewKeys(1, 2, 3, 4)
			if size = c.defaultReceiptSize(first); size > before+2<<10 {
				t.Errorf("a round of all replicas has added %d bytes", size-before)
			}
		}
	})
}
