package quota

import (
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/primebft/prime/internal/sys/preauth"
)

// Limits of a Known. A key loses its oldest address, and beyond maxKnown an arbitrary address is forgotten.
const (
	maxKnown    = 4096
	knownPerKey = 16
)

// Known is the addresses from which listed keys have connected. A handshake has proved no key yet, so its address
// decides with which party it waits. The zero value is ready, and it is safe for concurrent use.
type Known struct {
	mu      sync.Mutex
	keys    map[netip.Prefix][32]byte   // that used the address last
	origins map[[32]byte][]netip.Prefix // the oldest first
}

// Add records that a key has connected from an address.
func (k *Known) Add(a net.Addr, key [32]byte) {
	origin := preauth.Origin(a)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.keys == nil {
		k.keys, k.origins = map[netip.Prefix][32]byte{}, map[[32]byte][]netip.Prefix{}
	}
	k.remove(origin)
	if own := k.origins[key]; len(own) == knownPerKey {
		k.remove(own[0])
	}
	for other := range k.keys {
		if len(k.keys) < maxKnown {
			break
		}
		k.remove(other)
	}
	k.keys[origin], k.origins[key] = key, append(k.origins[key], origin)
}

func (k *Known) remove(origin netip.Prefix) {
	key, ok := k.keys[origin]
	if !ok {
		return
	}
	delete(k.keys, origin)
	k.origins[key] = slices.DeleteFunc(k.origins[key], func(o netip.Prefix) bool { return o == origin })
	if len(k.origins[key]) == 0 {
		delete(k.origins, key)
	}
}

// Key returns the key that has last connected from an address.
func (k *Known) Key(a net.Addr) (key [32]byte, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	key, ok = k.keys[preauth.Origin(a)]
	return key, ok
}
