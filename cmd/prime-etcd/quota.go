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
	Size commandline.ByteSize `arg:"" help:"Bytes of keys and values, with their history: for example 8GiB."`
	rootFlags
}

// Help is shown below the flags.
func (*quotaCmd) Help() string {
	return `This is etcd's --quota-backend-bytes, but part of the store, so that all replicas have the same. The replicas
have to run, and no front may run in this folder; other fronts may.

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
