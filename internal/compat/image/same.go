package image

import (
	"bytes"
	"fmt"
	"reflect"

	"github.com/primebft/prime/internal/proto/wire"
)

// Same reports, as an error that names the first field, if two values differ in anything that an image has. Only
// content counts: which parts of a value share memory follows from how its messages arrived.
func Same[T any](a, b *T) error {
	c := comparison{seen: map[[2]uintptr]bool{}}
	return c.compare(reflect.TypeFor[T]().String(), reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem())
}

// comparison walks two values at once.
type comparison struct {
	seen map[[2]uintptr]bool // pairs of pointers that are being, or were, compared
}

func (c *comparison) compare(path string, a, b reflect.Value) error {
	switch a.Kind() {
	case reflect.Struct:
		for i := range a.NumField() {
			f := a.Type().Field(i)
			if isDerived(f) || isLater(a.Type(), f) {
				continue
			}
			if err := c.compare(path+"."+f.Name, a.Field(i), b.Field(i)); err != nil {
				return err
			}
		}
		return nil
	case reflect.Pointer:
		return c.pointers(path, a, b)
	case reflect.Slice:
		if a.Len() != b.Len() {
			return fmt.Errorf("%s has %d and %d elements", path, a.Len(), b.Len())
		}
		return c.elements(path, a, b)
	case reflect.Array:
		return c.elements(path, a, b)
	case reflect.Map:
		if a.Len() != b.Len() {
			return fmt.Errorf("%s has %d and %d entries", path, a.Len(), b.Len())
		}
		for _, key := range a.MapKeys() {
			other := b.MapIndex(key)
			if !other.IsValid() {
				return fmt.Errorf("%s has no %v", path, key)
			}
			if err := c.compare(fmt.Sprintf("%s[%v]", path, key), a.MapIndex(key), other); err != nil {
				return err
			}
		}
		return nil
	}
	if !a.Equal(b) {
		return fmt.Errorf("%s is %v and %v", path, a, b)
	}
	return nil
}

func (c *comparison) elements(path string, a, b reflect.Value) error {
	for i := range a.Len() {
		if err := c.compare(fmt.Sprintf("%s[%d]", path, i), a.Index(i), b.Index(i)); err != nil {
			return err
		}
	}
	return nil
}

func (c *comparison) pointers(path string, a, b reflect.Value) error {
	pair := [2]uintptr{a.Pointer(), b.Pointer()}
	switch {
	case a.IsNil() != b.IsNil():
		return fmt.Errorf("%s is there once only", path)
	case a.IsNil() || pair[0] == pair[1] || c.seen[pair]:
		return nil
	}
	c.seen[pair] = true
	if a.Type().Elem() == envelope {
		x, y := (*wire.Envelope)(a.UnsafePointer()), (*wire.Envelope)(b.UnsafePointer())
		if !bytes.Equal(x.Content, y.Content) || (x.Raw == nil) != (y.Raw == nil) {
			return fmt.Errorf("%s is a %s of %s once, and a %s of %s", path, x.Kind, x.Sender, y.Kind, y.Sender)
		}
		return nil
	}
	return c.compare(path, a.Elem(), b.Elem())
}
