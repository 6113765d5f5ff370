package main

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/internal/ops/etcdconf"
)

// bumpCmd is prime-etcd bump-revision.
type bumpCmd struct {
	rootFlags
	Skip bool `help:"Keep the revisions, history and leases of a restored backup instead. Run this before any frontend starts."`
}

// Help is shown below the flags.
func (*bumpCmd) Help() string {
	return `Raises the revision to a number derived from the clock and marks it compacted, like etcdutl snapshot
restore --bump-revision --mark-compacted. Keys and values are unchanged, the history is discarded, and watchers list
again. From store version 3 on, existing leases can no longer be renewed, so that holders of locks learn of a
rollback; their keys stay for one more TTL.

Frontends do this automatically after a restore, a forced reconfiguration or a rollback that they notice, unless the
clock is behind ordered time or the revision. This command confirms that the clock is right. If the revision is above
the clock, it adds at least one billion: repeat it until the revision exceeds all that clients have seen.

The cluster must have store version 1 or later. The replicas must be running, and no frontend may be running in this
directory.

Example:
  prime-etcd bump-revision --dir demo/front1`
}

// leastRaised is below every revision that a raise has produced since May 2025, and above those that writes reach.
const leastRaised = 1_000_000_000_000

var errAlreadyRaised = errors.New("--skip: no raise is due, and the revision has been raised before; if a frontend " +
	"has started since the restore, it has discarded the history: restore the backup again with --keep-revisions")

// bumped is the JSON output.
type bumped struct {
	Revision  int64 `json:"revision"`
	Compacted int64 `json:"compact_revision"`
}

// Run raises the revision.
func (c *bumpCmd) Run(on *commandline.Invocation) error {
	var result bumped
	var leases string
	c.prepare = (*verified.Store).TrustClock
	if c.Skip {
		c.prepare = func(s *verified.Store) { s.KeepRevisions(math.MaxUint32) }
	}
	err := c.act(on, func(ctx context.Context, s *verified.Store) (err error) {
		if !c.Skip {
			err = s.BumpRevision(ctx)
		}
		if !c.Skip && s.Status().Cluster.ApplicationVersion >= etcdconf.EndsLeases {
			leases = "; existing leases cannot be renewed, and expire within their TTL"
		}
		kv := s.View().KV
		result = bumped{kv.Rev(), max(0, kv.FirstRev())}
		if c.Skip && !s.KeptRevisions() && result.Compacted >= leastRaised {
			return errAlreadyRaised
		}
		return err
	})
	if err != nil {
		return err
	}
	if c.JSON {
		return on.PrintJSON(result)
	}
	_, err = fmt.Fprintf(on.Out, "the revision is %d, and the history is compacted up to revision %d%s\n",
		result.Revision, result.Compacted, leases)
	return err
}
