package running

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/running/invocation"
)

// TestUnitsDoNotRestartRemovedReplica: in the environment of a unit, a removed replica exits with the code that
// prevents a restart. Elsewhere, and for other errors, the exit code stays 1.
func TestUnitsDoNotRestartRemovedReplica(t *testing.T) {
	removed := fmt.Errorf("%w; epoch 2 has other members", prime.ErrRemoved)
	if invocation.IsUsageError(markRemoval(removed)) {
		t.Error("the exit code has changed outside systemd")
	}
	for _, unit := range []string{"prime@.service", "prime-etcd-replica@.service"} {
		t.Run(unit, func(t *testing.T) {
			text, err := os.ReadFile("../../cmd/dist/files/" + unit)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range regexp.MustCompile(`(?m)^Environment=(\w+)=(.*)$`).FindAllStringSubmatch(string(text), -1) {
				t.Setenv(m[1], m[2])
			}
			if err := markRemoval(removed); !invocation.IsUsageError(err) || !errors.Is(err, prime.ErrRemoved) {
				t.Errorf("systemd would restart the replica after: %v", err)
			}
			if invocation.IsUsageError(markRemoval(prime.ErrCrashed)) || markRemoval(nil) != nil {
				t.Error("another exit code has changed")
			}
		})
	}
}
