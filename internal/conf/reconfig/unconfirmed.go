package reconfig

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// A returning replica may need documents that too few of its peers still have to confirm them. Their signatures are
// valid, but a faulty peer may have altered the rest. The replica stores them with a marker file. It never serves them,
// and its chain never ends with one, so it never runs in their epochs.

const markerSuffix = ".unconfirmed"

func markerFile(epoch uint32) string { return fmt.Sprint(epoch, markerSuffix) }

// Bridge supplies unconfirmed documents that continue the chain. They are stored only if the next call of Begin has
// their successor.
func (c *Chain) Bridge(unconfirmed []*Document) {
	defer c.lockWrites()()
	c.bridge = slices.Clone(unconfirmed)
}

// Served is After without the unconfirmed documents.
func (c *Chain) Served(epoch uint32) []*Document {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.DeleteFunc(c.after(epoch), func(d *Document) bool {
		return c.unconfirmed[d.Change.Epoch]
	})
}

// Rollback returns the earliest state to which a forced reconfiguration returns, on the way from an epoch to the one
// that d begins; nil if there is none. It may be called before or after Begin(d).
func (c *Chain) Rollback(epoch uint32, d *Document) (earliest *Survivors) {
	defer c.lockWrites()()
	earliest = c.skip.rollback(d)
	for _, step := range slices.Concat(c.After(epoch), c.bridged(d)) {
		if s := step.Change.Survivors; s != nil && (earliest == nil || s.Ordinal < earliest.Ordinal) {
			earliest = s
		}
	}
	return earliest
}

// bridged returns d, after the bridge if that leads to it. The caller holds writing.
func (c *Chain) bridged(d *Document) []*Document {
	if n := len(c.bridge); n > 0 && follows(c.bridge[n-1], d) == nil {
		return slices.Concat(c.bridge, []*Document{d})
	}
	return []*Document{d}
}

// extend appends a confirmed document, after the bridge if that leads to it. The caller holds writing.
func (c *Chain) extend(d *Document) error {
	all := c.bridged(d)
	var last []*Document
	if n := len(c.begun); n > 0 {
		last = append(last, c.begun[n-1].document)
	}
	if err := Linked(slices.Concat(last, all), d.Change.Next); err != nil {
		return err
	}
	c.keepFormer(all[0])
	var entries []entry
	for _, next := range all {
		if next != d {
			if err := c.write(markerFile(next.Change.Epoch), nil); err != nil {
				return err
			}
		}
		e, err := c.writeBegun(next)
		if err != nil {
			return err
		}
		entries = append(entries, e)
	}
	if err := c.removeMarker(d); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.begun = append(c.begun, entries...)
	for _, next := range all {
		c.unconfirmed[next.Change.Epoch] = next != d
	}
	c.bridge = nil
	return nil
}

// writeBegun writes the files of a change that has begun an epoch.
func (c *Chain) writeBegun(d *Document) (entry, error) {
	if err := c.writeCompletion(d); err != nil {
		return entry{}, err
	}
	text := d.encodeStored()
	return newEntry(d, text), c.write(begunFile(d.Change.Epoch), text)
}

// removeMarker durably removes the marker that an interrupted call of extend may have left for the epoch of d.
func (c *Chain) removeMarker(d *Document) error {
	err := vfs.Remove(filepath.Join(c.dir, markerFile(d.Change.Epoch)))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err = errors.Join(err, fsutil.SyncFolder(c.dir)); err != nil {
		return fmt.Errorf("cannot store the reconfiguration: %w; the data directory must be writable", err)
	}
	return nil
}

// readMarkers notes the unconfirmed documents, and ignores those that a crash has left without a confirmed successor.
func (c *Chain) readMarkers(entries []fs.DirEntry) {
	for _, e := range entries {
		digits, ok := strings.CutSuffix(e.Name(), markerSuffix)
		if epoch, err := strconv.ParseUint(digits, 10, 32); ok && err == nil {
			c.unconfirmed[uint32(epoch)] = true
		}
	}
	for n := len(c.begun); n > 0 && c.unconfirmed[c.begun[n-1].epoch]; n-- {
		c.begun = c.begun[:n-1]
	}
}
