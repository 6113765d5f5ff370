package reconfig

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/primebft/prime/internal/sys/vfs"
)

// A chain would grow for ever: a compromised replica can have itself renewed every ten minutes. So the oldest changes
// go. A replica that was away for longer skips their epochs: see Chain.Skip.
const (
	// keptBytes is how much the changes may take that have begun epochs: some 6,000 of a cluster of four replicas.
	keptBytes = 32 << 20
	// keptLeast is how many stay however large they are.
	keptLeast = 16
	// restBytes is about what a document has besides the next cluster.toml.
	restBytes = 2 << 10
)

// goneFile, beside the changes, tells what is known of those that were removed.
const goneFile = "removed.json"

// gone is what a replica still has to know of changes that it has removed.
type gone struct {
	Before uint32 `json:"before"`          // those that began earlier epochs than this one are gone; 0: none are
	First  uint32 `json:"first"`           // the epoch before the first change
	Reset  uint32 `json:"reset,omitempty"` // the last epoch of them that a reset began; 0: none did

	Restored *Restored `json:"restored,omitempty"` // the backup that the first of them named; nil: it named none

	Former  []string `json:"former,omitempty"`  // digests of the replica's configurations before its last skip
	Pending *gone    `json:"pending,omitempty"` // replaces this record when a skip takes effect
}

func begunFile(epoch uint32) string { return strconv.FormatUint(uint64(epoch), 10) + ".json" }

func (c *Chain) readGone() error {
	path := filepath.Join(c.dir, goneFile)
	text, err := vfs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(text, &c.gone)
	}
	if err != nil {
		return fmt.Errorf("%s: %w; %s", path, err, historyRemedy)
	}
	return c.applyPending()
}

func (c *Chain) writeGone(g gone) error {
	text, err := json.Marshal(g)
	if err != nil {
		return err
	}
	return c.write(goneFile, append(text, '\n'))
}

// shorten removes the oldest changes that have begun epochs, if all take too much. What cannot be done now, the next
// epoch does.
func (c *Chain) shorten() {
	kept, size := 0, 0
	for _, d := range slices.Backward(c.begun) {
		if size += d.size + restBytes; size > c.room && kept >= keptLeast {
			break
		}
		kept++
	}
	old := c.begun[:len(c.begun)-kept]
	if len(old) == 0 {
		return
	}
	g := c.gone
	g.Before = c.begun[len(old)].epoch
	if c.gone.Before == 0 {
		g.First, g.Restored = old[0].epoch-1, old[0].restored()
	}
	for _, d := range old {
		if d.document != nil && d.document.Change.Reset != nil {
			g.Reset = d.epoch
		}
	}
	if c.writeGone(g) != nil {
		return
	}
	c.removeFiles(old)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range old {
		delete(c.unconfirmed, d.epoch)
	}
	c.gone, c.begun = g, slices.Clone(c.begun[len(old):])
}

func (c *Chain) removeFiles(old []entry) {
	for _, d := range old {
		_ = vfs.Remove(filepath.Join(c.dir, begunFile(d.epoch))) // the next start tries again
		_ = vfs.Remove(filepath.Join(c.dir, markerFile(d.epoch)))
		_ = vfs.Remove(filepath.Join(c.dir, completionFile(d.epoch)))
	}
}

// Shortened reports whether the chain has removed or skipped changes.
func (c *Chain) Shortened() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.gone.Before > 0
}

// Branches returns the epoch that the last stored forced reconfiguration began and the ordinal after which that continued,
// and the first epoch whose change the chain still has if it has removed or skipped earlier ones. Each may be 0.
func (c *Chain) Branches() (forced uint32, after uint64, oldest uint32) {
	if c == nil {
		return 0, 0, 0
	}
	for _, d := range c.After(0) {
		if d.Change.Survivors != nil {
			forced, after = d.Change.Epoch, d.Change.Survivors.Ordinal
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return forced, after, c.gone.Before
}

// MayBeForced reports whether a forced reconfiguration has begun an epoch after one and up to another, or the chain lacks
// one of their changes.
func (c *Chain) MayBeForced(after, last uint32) bool {
	if c != nil {
		for _, d := range c.After(after) {
			if d.Change.Epoch == after+1 && d.Change.Survivors == nil {
				after++
			}
		}
	}
	return after < last
}

// Keeps reports whether the chain has every change after one epoch and up to another, and none of them discards an
// ordinal.
func (c *Chain) Keeps(after, last uint32, ordinal uint64) bool {
	if c != nil {
		for _, d := range c.After(after) {
			s := d.Change.Survivors
			if d.Change.Epoch == after+1 && d.Change.Reset == nil && (s == nil || s.Ordinal >= ordinal) {
				after++
			}
		}
	}
	return after >= last
}

// first is the epoch before the first change that was ever kept here; false if there was none.
func (c *Chain) first() (epoch uint32, any bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.gone.Before > 0:
		return c.gone.First, true
	case len(c.begun) > 0:
		return c.begun[0].epoch - 1, true
	}
	return 0, false
}
