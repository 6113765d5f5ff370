package reconfig

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path/filepath"
)

// recentEpochs is for how many epochs a running replica keeps the changes in memory. It reads older ones from their
// files when a peer or client asks for them.
const recentEpochs = 4

// entry is a change that has begun an epoch.
type entry struct {
	document *Document // nil once it is archived
	epoch    uint32
	digest   [32]byte // of the change: a lookup, which any peer may request, hashes nothing
	before   [32]byte // Change.Before
	size     int      // Document.Size
	fileSum  [32]byte // SHA-256 of the file; zero if the change must stay in memory
}

// newEntry returns the entry of a change whose file has the given text. Resets and forced reconfigurations are never
// archived, because the replica itself consults them. Nor is a file that cannot be sent as it is.
func newEntry(d *Document, text []byte) entry {
	e := entry{document: d, epoch: d.Change.Epoch, digest: d.Digest(), before: d.Change.Before, size: d.Size()}
	if d.Change.Reset == nil && d.Change.Survivors == nil && json.Valid(text) {
		e.fileSum = sha256.Sum256(text)
	}
	return e
}

// restored returns the backup that the change names, or nil.
func (e *entry) restored() *Restored {
	if e.document == nil {
		return nil
	}
	return e.document.Restored()
}

// Archive frees the memory of the changes that a replica no longer needs in the running epoch, but never of the last
// one. After, Served and Find omit them from then on; ArchivedAfter and FindArchived return them.
func (c *Chain) Archive(running uint32) {
	defer c.lockWrites()()
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range len(c.begun) - 1 {
		if e := &c.begun[i]; e.epoch < running && running-e.epoch >= recentEpochs && e.fileSum != [32]byte{} {
			e.document = nil
		}
	}
}

// Archived is a change that is only on disk.
type Archived struct {
	dir   string
	entry entry
}

// ArchivedAfter returns the first confirmed change that began a later epoch, or nil unless that one is archived.
func (c *Chain) ArchivedAfter(epoch uint32) *Archived {
	return c.archived(func(e *entry) bool { return e.epoch > epoch && !c.unconfirmed[e.epoch] })
}

// FindArchived returns the archived change with a digest, or nil.
func (c *Chain) FindArchived(digest [32]byte) *Archived {
	return c.archived(func(e *entry) bool { return e.digest == digest })
}

func (c *Chain) archived(match func(*entry) bool) *Archived {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.firstEntry(match); e != nil && e.document == nil {
		return &Archived{c.dir, *e}
	}
	return nil
}

func (c *Chain) firstEntry(match func(*entry) bool) *entry {
	for i := range c.begun {
		if e := &c.begun[i]; match(e) {
			return e
		}
	}
	return nil
}

// Size is the Size of the document.
func (a *Archived) Size() int { return a.entry.size }

// Read returns the encoded document. It does not parse it, so a request costs no more than for a change in memory. The
// error is for the requester, and therefore has no local path.
func (a *Archived) Read() ([]byte, error) {
	name := begunFile(a.entry.epoch)
	text, _, err := readDocument(filepath.Join(a.dir, name))
	if err != nil || sha256.Sum256(text) != a.entry.fileSum {
		return nil, fmt.Errorf("the replica's file %s/%s is unreadable or damaged; ask another replica", chainFolder, name)
	}
	return text, nil
}

// FormerConfigurations returns the digests of the known configurations before an epoch, oldest first.
func (c *Chain) FormerConfigurations(epoch uint32) (digests [][32]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	digests = c.gone.formerDigests()
	for i := range c.begun {
		if e := &c.begun[i]; e.epoch <= epoch {
			digests = append(digests, e.before)
		}
	}
	return digests
}
