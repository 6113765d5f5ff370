//go:build !prime_minimal

package rules

import (
	"fmt"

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

// decidesAgain is the type of images of a core that decides again, and how they are converted from and to Kept.
type decidesAgain[K any] struct {
	layout *image.Layout[K]
	from   func(*Kept) (*K, bool)
	to     func(*K) *Kept
}

// fill lets rules take and read such images.
func (d decidesAgain[K]) fill(r *Rules) *Rules {
	r.Reads = d.layout.Reads
	r.Take = func(k *Kept, _ wire.Header) (*image.Image, error) {
		old, ok := d.from(k)
		if !ok {
			return nil, errOther(k)
		}
		return d.layout.Take(old)
	}
	r.Read = func(b []byte, limits wire.Limits, _ core.Config) (*Kept, error) {
		old, err := d.layout.Read(b, limits)
		if err != nil {
			return nil, err
		}
		return d.to(old), nil
	}
	return r
}

func release1Rules() *Rules {
	images := decidesAgain[release1.Kept]{layout: must(release1.Layout())}
	images.from = func(k *Kept) (*release1.Kept, bool) {
		c, ok := k.Core.(*release1.Core)
		if !ok {
			return nil, false
		}
		old := &release1.Kept{Core: c.Replica, Last: k.Last, Jobs: k.Jobs}
		for _, u := range k.Unsaid {
			old.Unsaid = append(old.Unsaid, release1.Unsaid{To: u.To, Class: u.Class, Message: u.Message})
		}
		return old, true
	}
	images.to = func(old *release1.Kept) *Kept {
		k := &Kept{Core: &release1.Core{Replica: old.Core}, Last: old.Last, Jobs: old.Jobs}
		for _, u := range old.Unsaid {
			k.Unsaid = append(k.Unsaid, Unsaid{To: u.To, Class: u.Class, Message: u.Message})
		}
		return k
	}
	return images.fill(&Rules{
		Number: 1, Behaviour: release1.Behaviour,
		New:  func(cfg core.Config) (Core, error) { return made(release1.New(cfg)) },
		Same: func(a, b Core) error { return same[*release1.Core](a, b, image.Same) },
	})
}

func release2Rules() *Rules {
	images := decidesAgain[release2.Kept]{layout: must(release2.Layout())}
	images.from = func(k *Kept) (*release2.Kept, bool) {
		c, ok := k.Core.(*release2.Core)
		if !ok {
			return nil, false
		}
		old := &release2.Kept{Core: c.Replica, Last: k.Last, Jobs: k.Jobs}
		for _, u := range k.Unsaid {
			old.Unsaid = append(old.Unsaid, release2.Unsaid{To: u.To, Class: u.Class, Message: u.Message})
		}
		return old, true
	}
	images.to = func(old *release2.Kept) *Kept {
		k := &Kept{Core: &release2.Core{Replica: old.Core}, Last: old.Last, Jobs: old.Jobs}
		for _, u := range old.Unsaid {
			k.Unsaid = append(k.Unsaid, Unsaid{To: u.To, Class: u.Class, Message: u.Message})
		}
		return k
	}
	return images.fill(&Rules{
		Number: 2, Behaviour: release2.Behaviour,
		New:  func(cfg core.Config) (Core, error) { return made(release2.New(cfg)) },
		Same: func(a, b Core) error { return same[*release2.Core](a, b, image.Same) },
	})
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
