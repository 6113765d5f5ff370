package quota

import (
	"net"
	"sync"
)

// maxKnown is how many addresses a Known remembers. It then forgets the oldest.
const maxKnown = 4096

// Known is the addresses from which admitted keys have connected. A handshake has proved no key yet, so its address
// decides whether it waits with the listed parties. The zero value is ready, and it is safe for concurrent use.
type Known struct {
	mu    sync.Mutex
	has   map[Party]bool
	order []Party // the oldest first
}

// Add records that an admitted key has connected from an address.
func (k *Known) Add(a net.Addr) {
	p := ListedAddress(a)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.has[p] {
		return
	}
	if k.has == nil {
		k.has = map[Party]bool{}
	}
	if len(k.order) == maxKnown {
		delete(k.has, k.order[0])
		k.order = k.order[1:]
	}
	k.has[p], k.order = true, append(k.order, p)
}

// Party returns the party of a handshake from an address.
func (k *Known) Party(a net.Addr) Party {
	k.mu.Lock()
	defer k.mu.Unlock()
	if p := ListedAddress(a); k.has[p] {
		return p
	}
	return Address(a)
}
