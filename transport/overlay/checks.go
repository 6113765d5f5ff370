package overlay

import (
	"crypto/ed25519"
	"crypto/sha256"
	"slices"
	"sync"

	"github.com/primebft/prime/internal/crypto/edtable"
	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/net/topology"
)

// checks is the scheme of a node's relay. Most signatures are verified before the relay is asked, by the
// goroutine that has the frame, so that many are at once; the relay only looks up what came of it.
type checks struct {
	relay.Ed25519
	keys map[string]func() *edtable.Key // of all nodes
	mu   sync.Mutex
	good map[[sha256.Size]byte]bool // verified, and not yet asked for
}

// mostChecks is how many may wait to be asked for.
const mostChecks = 4096

func newChecks(t *topology.Topology) *checks {
	c := &checks{keys: map[string]func() *edtable.Key{}, good: map[[sha256.Size]byte]bool{}}
	for _, n := range t.Nodes {
		key := ed25519.PublicKey(n.PublicKey)
		c.keys[string(key)] = sync.OnceValue(func() *edtable.Key { return edtable.NewKey(key) })
	}
	return c
}

// verify reports whether a node has signed a statement.
func (c *checks) verify(key ed25519.PublicKey, statement, signature []byte) bool {
	known := c.keys[string(key)]
	return known != nil && known().Verify(statement, signature)
}

// check verifies a claim and remembers that it is right.
func (c *checks) check(x relay.Claim) {
	if !c.verify(x.Key, x.Statement, x.Signature) {
		return // the relay will see for itself, and whose fault it is
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.good) >= mostChecks { // of messages that the relay did not ask for: they came twice at the same time
		clear(c.good)
	}
	c.good[sum(x.Key, x.Statement, x.Signature)] = true
}

// Verify reports whether a signature is right.
func (c *checks) Verify(key ed25519.PublicKey, statement, signature []byte) bool {
	id := sum(key, statement, signature)
	c.mu.Lock()
	good := c.good[id]
	delete(c.good, id)
	c.mu.Unlock()
	return good || c.verify(key, statement, signature)
}

func sum(key ed25519.PublicKey, statement, signature []byte) [sha256.Size]byte {
	return sha256.Sum256(slices.Concat(key, statement, signature))
}

// verify verifies the signature of a frame that the relay will ask for.
func (n *Node) verify(from int, frame []byte) {
	n.mu.Lock()
	key := n.relay.Signer(n.clock.Now(), from, frame)
	n.mu.Unlock()
	if key != nil {
		n.checks.check(n.relay.Claim(key, frame))
	}
}
