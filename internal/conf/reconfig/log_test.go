package reconfig_test

import (
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestNothingKnown: a replica that has come later, and knows no changes, is not taken for a witness that there were
// none.
func TestNothingKnown(t *testing.T) {
	t.Parallel()
	for epoch, ok := range map[uint32]bool{1: true, 2: false} {
		if err := reconfig.Linked(nil, config.Cluster{Epoch: epoch}); ok != (err == nil) {
			t.Errorf("epoch %d: %v", epoch, err)
		}
	}
}
