package overlay

import (
	"strings"
	"testing"

	"github.com/primebft/prime/transport"
)

func TestRefusalOfLargeFramesNamesTheSettings(t *testing.T) {
	t.Parallel()
	size := MaxFrame
	o := Options{Self: 1, Key: replicaKey(1), Nodes: []Attachment{{}}, BudgetBytes: 16 << 20,
		MaxFrame: func(transport.Class) int { return size }}
	if err := o.check(); err != nil {
		t.Fatal(err)
	}
	size++
	_, err := New(o)
	if err == nil || !strings.Contains(err.Error(), "limits.request_bytes and limits.update_bytes") {
		t.Errorf("frames of %d bytes: %v", size, err)
	}
}
