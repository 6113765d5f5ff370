package operator

import (
	"bytes"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Archive is a Member that keeps its older changes only on disk. Its methods are those of reconfig.Chain.
type Archive interface {
	ArchivedAfter(epoch uint32) *reconfig.Archived
	FindArchived(change [32]byte) *reconfig.Archived
}

// showNext answers with the first change after an epoch. It looks in memory first, so that it cannot miss a change that
// is being archived.
func (c *conversation) showNext(after uint32, a *answer) error {
	recent := c.member.Chain(after)
	if archive, ok := c.member.(Archive); ok {
		if old := archive.ArchivedAfter(after); old != nil {
			return c.showArchived(old, a)
		}
	}
	if len(recent) == 0 {
		return nil
	}
	return c.show(recent[0], a)
}

// showFound answers with the change that has a digest.
func (c *conversation) showFound(change [32]byte, a *answer) error {
	d := c.member.Find(change)
	if archive, ok := c.member.(Archive); ok && d == nil {
		if old := archive.FindArchived(change); old != nil {
			return c.showArchived(old, a)
		}
	}
	if d != nil && !c.maySee(d.Change.Epoch, change) {
		d = nil
	}
	return c.show(d, a)
}

// maySee keeps a change that is not committed among the members, because its holder can submit it. Its digest is no
// secret: it follows from the configuration and a rounded deadline.
func (c *conversation) maySee(epoch uint32, change [32]byte) bool {
	later := c.member.Chain(epoch - 1)
	begun := len(later) > 0 && later[0].Digest() == change
	if begun || c.member.State().EndingBy == change {
		return true
	}
	key := c.key()
	return slices.ContainsFunc(c.server.cluster.Replicas, func(r config.Replica) bool {
		return bytes.Equal(r.PublicKey, key[:])
	})
}

func (c *conversation) showArchived(old *reconfig.Archived, a *answer) (err error) {
	if err := c.acquireSlot(old.Size()); err != nil {
		return err
	}
	if a.Change, err = old.Read(); err != nil {
		c.server.work.Charge(c.party, old.Size()) // otherwise the answer's size is charged
	}
	return err
}
