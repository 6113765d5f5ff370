package main

import (
	"context"
	"fmt"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
)

// rootUser may do everything in etcd.
const rootUser = "root"

// quotaCmd is prime-etcd quota.
type quotaCmd struct {
	Size commandline.ByteSize `arg:"" help:"Maximum size of keys and values, including their history, for example 8GiB."`
	rootFlags
}

// Help is shown below the flags.
func (*quotaCmd) Help() string {
	return `Corresponds to etcd's --quota-backend-bytes, but is part of the replicated state, so that all replicas
apply the same quota. The replicas must be running, and no frontend may be running in this directory. Other
frontends may keep running.

Example:
  prime-etcd quota 8GiB --dir demo/front1`
}

// Run sets the quota.
func (c *quotaCmd) Run(on *commandline.Invocation) error {
	err := c.act(on, func(ctx context.Context, s *verified.Store) error {
		return s.SetQuota(ctx, rootUser, int64(c.Size))
	})
	if err != nil {
		return err
	}
	if c.JSON {
		return on.PrintJSON(map[string]int64{"quota_bytes": int64(c.Size)})
	}
	_, err = fmt.Fprintf(on.Out, "the store may hold %d bytes\n", c.Size)
	return err
}
