package main

import (
	"fmt"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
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
apply the same quota. It takes effect at once. The replicas must be running. If the frontend of this directory is
running, run the command on its machine, as its user or as root.

Example:
  prime-etcd quota 8GiB --dir demo/front1`
}

// Run sets the quota.
func (c *quotaCmd) Run(on *commandline.Invocation) error {
	if _, err := c.changeSettings(on, storeSettings{QuotaBytes: int64(c.Size)}); err != nil {
		return err
	}
	if c.JSON {
		return on.PrintJSON(map[string]int64{"quota_bytes": int64(c.Size)})
	}
	_, err := fmt.Fprintf(on.Out, "the store may hold %d bytes\n", c.Size)
	return err
}

// limitsCmd is prime-etcd limits.
type limitsCmd struct {
	MaxRequestBytes commandline.ByteSize `placeholder:"SIZE" help:"Set the size of the largest request, from 64KiB to 10MiB. A new store has 1536KiB."`
	MaxTxnOps       *int                 `placeholder:"N" help:"Set the number of operations in a transaction, from 1 to 32768. A new store has 128."`
	rootFlags
}

// Help is shown below the flags.
func (*limitsCmd) Help() string {
	return `Shows the store version, the quota and the limits of requests, after changing the limits that are given. They
correspond to etcd's flags of the same names, but are part of the replicated state, and take effect at once at all
frontends. Changing them needs store version 1. The replicas must be running. If the frontend of this directory is
running, run the command on its machine, as its user or as root.

Example:
  prime-etcd limits --dir demo/front1 --max-request-bytes 4MiB --max-txn-ops 1024`
}

// Run changes and shows the limits.
func (c *limitsCmd) Run(on *commandline.Invocation) error {
	change := storeSettings{MaxRequestBytes: int(min(c.MaxRequestBytes, store.MaxRequestBytes))}
	if n := c.MaxRequestBytes; n != 0 && (n < store.MinRequestBytes || n > store.MaxRequestBytes) {
		return usage("--max-request-bytes: must be from %d KiB to %d MiB", store.MinRequestBytes>>10,
			store.MaxRequestBytes>>20)
	}
	if c.MaxTxnOps != nil {
		if change.MaxTxnOps = *c.MaxTxnOps; change.MaxTxnOps < store.MinTxnOps || change.MaxTxnOps > store.MaxTxnOps {
			return usage("--max-txn-ops: must be from %d to %d", store.MinTxnOps, store.MaxTxnOps)
		}
	}
	now, err := c.changeSettings(on, change)
	if err != nil {
		return err
	}
	if c.JSON {
		return on.PrintJSON(now)
	}
	_, err = fmt.Fprintf(on.Out, "store version      %d\nquota              %d bytes\nmax-request-bytes  %d\n"+
		"max-txn-ops        %d\n", now.StoreVersion, now.QuotaBytes, now.MaxRequestBytes, now.MaxTxnOps)
	return err
}
