package reconfig

import (
	"bytes"
	"encoding/hex"
	"math"
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/vfs"
)

// A replica can skip epochs whose documents no peer has (docs/spec/succession.md). Its chain then starts again with the
// document of the new epoch, as if all earlier ones had been removed for their age.

// maxFormer is how many digests of its earlier configurations a replica keeps when it skips epochs.
const maxFormer = 64

// skip holds the arguments of Chain.Skip.
type skip struct {
	epoch          uint32   // that the replica leaves
	config, change [32]byte // digests
	kept           uint64
}

// CanSkipTo reports whether a replica with a configuration and its operators can continue with d, without the changes
// in between. The operators must be the same, because only those changes could authorize others.
func (d *Document) CanSkipTo(from *config.Cluster, operators Operators) bool {
	c := &d.Change
	signed := c.Renewal != nil && len(d.signatures) == 0 || d.ByOperators() && d.CheckSigned(operators) == nil
	return signed && c.Cluster == from.ID && c.Epoch-1 > from.Epoch && from.Reset == config.ResetForbidden &&
		checkState(*from, c.Next) == nil && bytes.Equal(c.Operators.Encode(), operators.Encode())
}

// Skip lets Begin accept a confirmed document that does not follow the running configuration. kept is the last ordinal
// that certainly remains in effect, or math.MaxUint64 if all do.
func (c *Chain) Skip(running *config.Cluster, to *Document, kept uint64) {
	defer c.lockWrites()()
	c.skip, c.bridge = &skip{running.Epoch, running.Digest(), to.Digest(), kept}, nil
}

// Skipped reports whether Skip was called for a document.
func (c *Chain) Skipped(to *Document) bool {
	defer c.lockWrites()()
	return c.skip.leadsTo(to)
}

func (s *skip) leadsTo(d *Document) bool { return s != nil && s.change == d.Digest() }

// rollback returns the earliest state to which the epochs skipped before d may have returned, or nil.
func (s *skip) rollback(d *Document) *Survivors {
	if !s.leadsTo(d) || s.kept == math.MaxUint64 {
		return nil
	}
	return &Survivors{Ordinal: s.kept}
}

// add stores a confirmed document. The caller holds writing.
func (c *Chain) add(d *Document) error {
	if c.skip.leadsTo(d) && len(c.After(c.skip.epoch)) == 0 {
		return c.restartWith(d)
	}
	if c.gone.Pending != nil { // from an interrupted skip
		if err := c.setPending(nil); err != nil {
			return err
		}
	}
	return c.extend(d)
}

// restartWith replaces all documents by d. A crash leaves either the old documents or d: see applyPending.
func (c *Chain) restartWith(d *Document) error {
	g := gone{Before: d.Change.Epoch, First: c.skip.epoch, Reset: c.resetAt(), Restored: c.Restored()}
	if first, any := c.first(); any {
		g.First = first
	}
	former := append(c.FormerConfigurations(c.skip.epoch), c.skip.config)
	for _, digest := range former[max(0, len(former)-maxFormer):] {
		g.Former = append(g.Former, hex.EncodeToString(digest[:]))
	}
	if err := c.setPending(&g); err != nil {
		return err
	}
	e, err := c.writeBegun(d)
	if err != nil {
		return err
	}
	if err := c.removeMarker(d); err != nil {
		return err
	}
	_ = c.writeGone(g) // the pending record has the same effect
	c.removeFiles(c.begun)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gone, c.begun = g, []entry{e}
	clear(c.unconfirmed)
	return nil
}

func (c *Chain) setPending(pending *gone) error {
	g := c.gone
	g.Pending = pending
	if err := c.writeGone(g); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.gone = g
	return nil
}

// applyPending completes an interrupted skip if its document is stored and confirmed.
func (c *Chain) applyPending() error {
	pending := c.gone.Pending
	if pending == nil {
		return nil
	}
	if marked, err := vfs.Exists(filepath.Join(c.dir, markerFile(pending.Before))); marked || err != nil {
		return err
	}
	stored, err := vfs.Exists(filepath.Join(c.dir, begunFile(pending.Before)))
	if stored {
		c.gone = *pending
	}
	return err
}

// formerDigests decodes g.Former, without damaged entries.
func (g *gone) formerDigests() (digests [][32]byte) {
	for _, text := range g.Former {
		if b, err := hex.DecodeString(text); err == nil && len(b) == 32 {
			digests = append(digests, [32]byte(b))
		}
	}
	return digests
}
