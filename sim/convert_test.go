package sim

import (
	"fmt"
	"io"
	"reflect"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/sim/world"
)

// TestConversionsKeepEveryField sets one field at a time, and expects that field, and no other, in the result. So a
// field cannot be added on only one side, forgotten in a conversion, or copied to the wrong place.
func TestConversionsKeepEveryField(t *testing.T) {
	t.Parallel()
	for _, convert := range []any{Options.internal, reportOf} {
		f := reflect.ValueOf(convert)
		from, to := f.Type().In(0), f.Type().Out(0)
		if a, b := exportedFields(from), exportedFields(to); !slices.Equal(a, b) {
			t.Fatalf("%v has the fields %v, but %v has %v", from, a, to, b)
		}
		for _, name := range exportedFields(from) {
			in := reflect.New(from).Elem()
			if !setNonZero(in.FieldByName(name)) {
				t.Fatalf("the test cannot set %v.%s", from, name)
			}
			out := f.Call([]reflect.Value{in})[0]
			for _, other := range exportedFields(to) {
				if set := !out.FieldByName(other).IsZero(); set != (other == name) {
					t.Errorf("%v.%s is set; is %v.%s set: %v", from, name, to, other, set)
				}
			}
		}
	}
}

func exportedFields(t reflect.Type) (names []string) {
	for _, f := range reflect.VisibleFields(t) {
		if f.IsExported() && f.Name != "WAN" { // its type is internal, so only prime sim sets it
			names = append(names, f.Name)
		}
	}
	return names
}

// setNonZero gives v a value other than its zero value, and reports whether it could.
func setNonZero(v reflect.Value) bool {
	switch t := v.Type(); {
	case !v.CanSet():
		return false
	case t.Kind() == reflect.Struct:
		return setNonZero(v.Field(0))
	case t.Kind() == reflect.Array:
		return setNonZero(v.Index(0))
	case t.Kind() == reflect.Pointer:
		v.Set(reflect.New(t.Elem()))
	case t.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(t, 1, 1))
	case t.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(t))
	case t.Kind() == reflect.Func:
		v.Set(reflect.MakeFunc(t, nil))
	case t.Kind() == reflect.Interface:
		v.Set(reflect.ValueOf(io.Discard))
	case t.Kind() == reflect.Bool:
		v.SetBool(true)
	default:
		_, err := fmt.Sscan("1", v.Addr().Interface())
		return err == nil
	}
	return true
}

// TestConstants: the public constants, whose values the documentation shows, are those that the simulator uses.
func TestConstants(t *testing.T) {
	t.Parallel()
	got := []any{UpgradePacing, UpgradeDeciding, UpgradeRelease2}
	want := []any{world.UpgradePacing, world.UpgradeDeciding, world.UpgradeRelease2}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
