package operator

import "github.com/primebft/prime/internal/conf/reconfig"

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
	return c.show(d, a)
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
