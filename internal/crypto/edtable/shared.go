package edtable

import (
	"crypto/ed25519"
	"runtime"
	"sync"
	"weak"
)

// shared maps the bytes of each key that is in use to a weak.Pointer[Key].
var shared sync.Map

// SharedKey is NewKey, but returns the same Key for as long as any caller holds it. A new epoch therefore builds tables
// only for the replicas whose keys have changed.
func SharedKey(key ed25519.PublicKey) *Key {
	id := string(key)
	if p, ok := shared.Load(id); ok {
		if k := p.(weak.Pointer[Key]).Value(); k != nil {
			return k
		}
	}
	k := NewKey(key)
	p := weak.Make(k)
	shared.Store(id, p)
	runtime.AddCleanup(k, func(id string) { shared.CompareAndDelete(id, p) }, id)
	return k
}
