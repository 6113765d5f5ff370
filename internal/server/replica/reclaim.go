package replica

import (
	"errors"
	"slices"
	"syscall"

	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/node"
)

// spaceFailures are the failures that a lack of space can cause. An application's error often hides its errno.
var spaceFailures = []error{syscall.ENOSPC, syscall.EDQUOT, node.ErrCrashed, node.ErrApplication}

// reclaimAfter deletes the unused checkpoint blocks if they may have caused the failure of a start or a run. The free
// space does not show that under a quota. The directory is locked, and its checkpoint store is closed.
func (o *opening) reclaimAfter(failure error, dir string) {
	if slices.ContainsFunc(spaceFailures, func(cause error) bool { return errors.Is(failure, cause) }) {
		checkpoints.Reclaim(dir, o.Log)
	}
}
