package reconfig_test

import (
	"crypto/ed25519"
	"slices"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/vfs"
)

// TestSkipIsAtomic interrupts a skip from epoch 2 to 5 at each file operation.
func TestSkipIsAtomic(t *testing.T) {
	const dir = "/skip"
	all, disk := changes(t, 5, false), memfs.New(dir)
	from, to := &all[0].Change.Next, all[3]
	begin := func(documents ...*reconfig.Document) {
		c := open(t, dir)
		for _, d := range documents {
			if err := c.Begin(d); err != nil {
				t.Fatal(err)
			}
		}
	}
	unmount := vfs.Mount(dir, disk)
	begin(all[0])
	unmount()
	powerLoss := func(m *memfs.FS) error { m.PowerLoss(nil); return memfs.ErrDown }
	for _, fault := range []func(*memfs.FS) error{memfs.EIO, memfs.Killed, powerLoss} {
		disk.FailEach(dir, fault, func() error {
			c, err := reconfig.OpenChain(dir)
			if err != nil {
				return err
			}
			c.Skip(from, to, 7)
			if s := c.Rollback(from.Epoch, to); s == nil || s.Ordinal != 7 {
				t.Errorf("the rollback is %+v, want ordinal 7", s)
			}
			return c.Begin(to)
		}, func(_ *memfs.FS, op memfs.Op, err error) {
			want := all
			if err == nil || len(open(t, dir).After(from.Epoch)) > 0 {
				want = all[3:]
			}
			begin(want[1:]...)
			c := open(t, dir)
			if len(c.Served(0)) != len(want) || reconfig.FirstEpoch(config.Config{Cluster: to.Change.Next}, c) != 1 ||
				!slices.Equal(c.FormerConfigurations(6)[:2], [][32]byte{all[0].Change.Before, from.Digest()}) {
				t.Errorf("after a fault at %+v, the chain is wrong: %d documents, want %d", op, len(c.Served(0)), len(want))
			}
		})
	}
}

func TestCanSkipTo(t *testing.T) {
	t.Parallel()
	trusted := reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public("alice")}}
	type change = reconfig.Change
	unchanged := func(*config.Cluster, *change) {}
	rotation := func(_ *config.Cluster, c *change) { c.Renewal = &reconfig.Renewal{Replica: 1} }
	for name, x := range map[string]struct {
		want   bool
		signer string
		edit   func(*config.Cluster, *change)
	}{
		"a signed change":    {true, "alice", unchanged},
		"an unsigned change": {false, "", unchanged},
		"another signer":     {false, "mallory", unchanged},
		"a rotation":         {true, "", rotation},
		"a signed rotation":  {false, "alice", rotation},
		"another cluster":    {false, "alice", func(from *config.Cluster, _ *change) { from.ID[0]++ }},
		"the next epoch":     {false, "alice", func(from *config.Cluster, _ *change) { from.Epoch++ }},
		"earlier rules":      {false, "alice", func(_ *config.Cluster, c *change) { c.Next.Rules-- }},
		"resets are allowed": {false, "alice", func(from *config.Cluster, c *change) {
			from.Reset, c.Next.Reset = config.ResetAutomatic, config.ResetAutomatic
		}},
		"other operators": {false, "alice", func(_ *config.Cluster, c *change) {
			c.Operators.Keys = []ed25519.PublicKey{public("mallory")}
		}},
	} {
		from := cluster(t, 1, 0)
		d := &reconfig.Document{Change: next(next(from).Next)}
		d.Change.Operators = trusted
		if x.edit(&from, &d.Change); x.signer != "" {
			d.Sign(key(x.signer))
		}
		if got := d.CanSkipTo(&from, trusted); got != x.want {
			t.Errorf("%s: CanSkipTo returned %v", name, got)
		}
	}
}
