// Package keybind ties the attempts of one api.Update to one key. A sequence number prevents a duplicate only under the
// key that has used it. The binding travels in the context, so that it passes through a program's own api.Conn.
package keybind

import (
	"context"
	"errors"
	"fmt"
	"sync"
)

// ErrOtherKey is api.ErrOtherKey.
var ErrOtherKey = errors.New("the update's number belongs to another key")

// Binding is the public key under which an update has its number. It is safe for concurrent use.
type Binding struct {
	mu  sync.Mutex
	key [32]byte // zero if it is not known yet
}

type contextKey struct{}

// With returns the context for one attempt of an update. With a zero key, the first call of Check sets the key.
func With(ctx context.Context, key [32]byte) (context.Context, *Binding) {
	b := &Binding{key: key}
	return context.WithValue(ctx, contextKey{}, b), b
}

// Key returns the key, or zero.
func (b *Binding) Key() [32]byte {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.key
}

// Check is called before an update is sent under a key, with its number or 0 for a new one. It refuses a number that
// the context binds to another key.
func Check(ctx context.Context, key [32]byte, number uint64) error {
	b, ok := ctx.Value(contextKey{}).(*Binding)
	if !ok {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if number != 0 && b.key != [32]byte{} && b.key != key {
		return fmt.Errorf("not resumed with key %.8x: %w, %.8x; retry with that key, or read the state to find out "+
			"whether the update was executed", key, ErrOtherKey, b.key)
	}
	b.key = key
	return nil
}
