package reconfig

import (
	"sync"
	"sync/atomic"
)

// storedCache maps the text of a file to its document. It is nil in production.
var storedCache atomic.Pointer[sync.Map]

// CacheStored makes OpenChain parse each distinct file content only once, until stop is called. The cache has no limit.
// It is for a test that restarts replicas with a long history hundreds of times.
func CacheStored() (stop func()) {
	storedCache.Store(new(sync.Map))
	return func() { storedCache.Store(nil) }
}

// parseCached is ParseDocument for a stored file.
func parseCached(text []byte) (*Document, error) {
	cache := storedCache.Load()
	if cache == nil {
		return ParseDocument(text)
	}
	if known, ok := cache.Load(string(text)); ok {
		d := known.(Document)
		return &d, nil
	}
	d, err := ParseDocument(text)
	if err == nil {
		cache.Store(string(text), *d)
	}
	return d, err
}
