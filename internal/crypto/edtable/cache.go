package edtable

import (
	"crypto/ed25519"
	"slices"
	"sync"
	"sync/atomic"
)

// A Cache measures time in valid signatures. Invalid ones do not change it. docs/adr/0068-speed.md gives the reasons
// for these values.
const (
	maxTables = 128  // 17 MB
	roundSize = 8192 // signatures after which counting starts again; it bounds the number of counters
	minUses   = 32   // signatures in one round that qualify a key for a table
	buildGap  = 32   // least number of signatures between two builds, so that one message cannot cause many

	// Builds are paid for with credit. Verifications with tables earn it, and save more time than the builds that they
	// pay for. Other verifications earn a little, so that a cache without credit and without busy keys recovers.
	plainCredit = 1
	tableCredit = 64
	buildCost   = 32 * tableCredit

	// These replace maxTables and minUses in a cache of listed keys.
	maxListedTables = 512 // 68 MB
	minListedUses   = 4
)

type keyID = [ed25519.PublicKeySize]byte

// Cache verifies signatures of any keys, and keeps tables for the keys that sign most often. Its contents affect only
// the time that a verification takes. The zero value is ready, and is safe for concurrent use.
type Cache struct {
	// Listed says that an operator has chosen the keys, so more of them get tables, and sooner. It must not change.
	Listed bool

	mu      sync.Mutex
	byKey   map[keyID]*entry
	entries []*entry      // the values of byKey
	counts  map[keyID]int // signatures in this round of the keys without an entry
	round   int           // signatures in this round
	gap     int           // signatures until the next build is allowed
	debt    int           // cost of builds that credit has not paid for yet
}

// entry is a key that has a table.
type entry struct {
	id             keyID
	key            atomic.Pointer[Key] // nil while the table is being built
	uses, lastUses int                 // signatures in this round and the previous one
}

func (e *entry) recentUses() int { return e.uses + e.lastUses }

// Verify reports whether sig is key's signature of message. Any bytes are allowed.
func (c *Cache) Verify(key ed25519.PublicKey, message, sig []byte) bool {
	if len(key) != ed25519.PublicKeySize {
		return false
	}
	id := keyID(key)
	tabled := c.lookup(id)
	if tabled != nil && !tabled.Verify(message, sig) || tabled == nil && !ed25519.Verify(key, message, sig) {
		return false
	}
	if added := c.record(id, tabled != nil); added != nil {
		added.key.Store(NewKey(key))
	}
	return true
}

// Len returns the number of keys that have tables.
func (c *Cache) Len() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.entries)
}

// lookup returns the key with its table, or nil.
func (c *Cache) lookup(id keyID) *Key {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.byKey[id]; e != nil {
		return e.key.Load()
	}
	return nil
}

// record counts a valid signature. If it returns an entry, the caller must build the table for it.
func (c *Cache) record(id keyID, usedTable bool) *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tick(usedTable)
	if e := c.byKey[id]; e != nil {
		e.uses++
		return nil
	}
	uses := c.counts[id] + 1
	c.counts[id] = uses
	tables, qualifying := maxTables, minUses
	if c.Listed {
		tables, qualifying = maxListedTables, minListedUses
	}
	if uses < qualifying || c.gap > 0 || c.debt+buildCost > tables*buildCost || !c.makeRoom(tables, uses) {
		return nil
	}
	e := &entry{id: id, uses: uses}
	c.byKey[id], c.entries = e, append(c.entries, e)
	c.gap, c.debt = buildGap, c.debt+buildCost
	return e
}

// tick advances the cache's time by one signature.
func (c *Cache) tick(usedTable bool) {
	if c.byKey == nil {
		c.byKey, c.counts = map[keyID]*entry{}, map[keyID]int{}
	}
	credit := plainCredit
	if usedTable {
		credit = tableCredit
	}
	c.gap, c.debt = max(0, c.gap-1), max(0, c.debt-credit)
	if c.round == roundSize {
		c.round = 0
		clear(c.counts)
		for _, e := range c.entries {
			e.uses, e.lastUses = 0, e.uses
		}
	}
	c.round++
}

// makeRoom reports whether there is room for a key with so many uses. A full cache evicts its least used key, but only
// for a key that is more than twice as busy, so that similar keys do not keep replacing each other.
func (c *Cache) makeRoom(tables, uses int) bool {
	if len(c.entries) < tables {
		return true
	}
	least := slices.MinFunc(c.entries, func(a, b *entry) int { return a.recentUses() - b.recentUses() })
	if uses <= 2*least.recentUses() {
		return false
	}
	delete(c.byKey, least.id)
	c.entries = slices.DeleteFunc(c.entries, func(e *entry) bool { return e == least })
	c.counts[least.id] = least.uses
	return true
}
