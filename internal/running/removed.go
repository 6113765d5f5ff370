package running

import (
	"errors"
	"os"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/running/invocation"
)

// markRemoval gives a removed replica the exit code of a configuration error if the environment asks for it. The
// systemd units do, because they restart a replica after exit code 1, on which existing scripts may rely.
func markRemoval(err error) error {
	if errors.Is(err, prime.ErrRemoved) && os.Getenv("PRIME_EXIT_2_IF_REMOVED") == "1" {
		return invocation.UsageError(err)
	}
	return err
}
