package ownclient

import (
	"errors"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/server/node"
)

// A refusal tells a program to submit the update again, so an update that may have been executed must match none.
func TestUnknownOutcomeMatchesNoRefusal(t *testing.T) {
	for _, refusal := range []error{node.ErrExcluded, node.ErrApplication, node.ErrOverloaded, node.ErrReplicaUpdates} {
		err := unknown(1, refusal)
		if errors.Is(err, refusal) || !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("%q matches its cause, or does not match ErrOutcomeUnknown", err)
		}
		if !strings.Contains(err.Error(), refusal.Error()) {
			t.Errorf("%q does not name its cause %q", err, refusal)
		}
	}
}
