//go:build !prime_minimal

package rules

import (
	"fmt"
	"sync"

	"github.com/primebft/prime/internal/compat/image"
	"github.com/primebft/prime/internal/compat/release1"
	"github.com/primebft/prime/internal/compat/release2"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/proto/wire"
)

// sinceRelease2 are rules under which release 2 has written logs.
func sinceRelease2(r *Rules) *Rules {
	r.Former = release2Rules()
	return r
}

// frozenRules adds the functions for images to the rules of a frozen core. wrap and unwrap convert between the
// release's adapter C and the shared one. The layout is computed at its first use, which most processes never reach.
func frozenRules[C Core](r *Rules, compute func() (*image.Layout[release2.Kept], error), wrap func(release2.Shared) C,
	unwrap func(C) release2.Shared) *Rules {
	layout := sync.OnceValue(func() *image.Layout[release2.Kept] { return must(compute()) })
	r.Reads = func(b []byte) error { return layout().Reads(b) }
	r.Same = func(a, b Core) error {
		return same(a, b, func(a, b C) error { return image.Same(unwrap(a).Replica, unwrap(b).Replica) })
	}
	r.Take = func(k *Kept, _ wire.Header) (*image.Image, error) {
		c, ok := k.Core.(C)
		if !ok {
			return nil, errOther(k)
		}
		old := &release2.Kept{Core: unwrap(c).Replica, Last: k.Last, Jobs: k.Jobs}
		for _, u := range k.Unsaid {
			old.Unsaid = append(old.Unsaid, release2.Unsaid{To: u.To, Class: u.Class, Message: u.Message})
		}
		return layout().Take(old)
	}
	r.Read = func(b []byte, limits wire.Limits, _ core.Config) (*Kept, error) {
		old, err := layout().Read(b, limits)
		if err != nil {
			return nil, err
		}
		k := &Kept{Core: wrap(release2.Shared{Replica: old.Core}), Last: old.Last, Jobs: old.Jobs}
		for _, u := range old.Unsaid {
			k.Unsaid = append(k.Unsaid, Unsaid{To: u.To, Class: u.Class, Message: u.Message})
		}
		return k, nil
	}
	return r
}

func release1Rules() *Rules {
	r := &Rules{Number: 1, Behaviour: release1.Behaviour}
	r.New = func(cfg core.Config) (Core, error) { return made(release1.New(cfg)) }
	return frozenRules(r, release1.Layout,
		func(s release2.Shared) *release1.Core { return &release1.Core{Shared: s} },
		func(c *release1.Core) release2.Shared { return c.Shared })
}

func release2Rules() *Rules {
	r := &Rules{Number: 2, Behaviour: release2.Behaviour}
	r.New = func(cfg core.Config) (Core, error) { return made(release2.New(cfg)) }
	return frozenRules(r, release2.Layout,
		func(s release2.Shared) *release2.Core { return &release2.Core{Shared: s} },
		func(c *release2.Core) release2.Shared { return c.Shared })
}

// release1Sessions reads the client sessions in a state of protocol version 1.
func release1Sessions(state []byte, window int) (floor uint64, clients []session.Memory, err error) {
	return release1.Sessions(state, window)
}

// same compares two cores, which have to be a C each.
func same[C Core](a, b Core, compare func(a, b C) error) error {
	x, ok := a.(C)
	y, too := b.(C)
	if !ok || !too {
		return fmt.Errorf("a %T and a %T are not two cores of these rules", a, b)
	}
	return compare(x, y)
}

// must is a layout. A core of which there is none does not pass the tests of package image.
func must[T any](l *image.Layout[T], err error) *image.Layout[T] {
	if err != nil {
		panic(err)
	}
	return l
}
