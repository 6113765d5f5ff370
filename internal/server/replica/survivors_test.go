package replica

import (
	"errors"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/server/node"
)

// TestRemedyOfASurvivorWithoutTheChange: a survivor that cannot enter the next epoch does not tell operators to wait.
func TestRemedyOfASurvivorWithoutTheChange(t *testing.T) {
	t.Parallel()
	for known, remedy := range map[bool]string{true: "repeat the command", false: "restore a backup"} {
		err := epochOver(node.ErrEpochOver, known)
		if !errors.Is(err, node.ErrEpochOver) || !strings.Contains(err.Error(), remedy) {
			t.Errorf("change known: %t; error %q, want the remedy %q", known, err, remedy)
		}
	}
}
