package image

import (
	"reflect"
	"slices"
	"strings"
	"unsafe"

	"github.com/primebft/prime/internal/proto/wire"
)

// tag is the key of the struct tags that this package reads.
const tag = "image"

// The values of the tag. All but the first describe types that releases 1 and 2 share (ADR 102). A core must keep
// the fields that only the other release had at zero; Same compares them, too.
const (
	tagDerived      = "-"          // not stored, but counted in the fingerprint's sizes and offsets
	tagAdded        = "added"      // release 1 did not have the field
	tagAddedDerived = "added,-"    // both of the above
	tagReplaced     = "replaced"   // only release 1 had the field, under its name without the final 1
	tagExtended     = "extended"   // in release 1, the field had the type of this struct's first field
	tagIsRelease1   = "isRelease1" // a boolean that neither release had; reading an image of release 1 sets it
)

// laterFields are the fields that neither release had, in the types that the frozen core shares with the current one.
// In a frozen core they are zero, derived or without effect, so images omit them and Same ignores them.
var laterFields = map[string][]string{
	"recon.State":    {"skipped"},
	"session.Limits": {"PerKey"},
	"session.Table":  {"holdings"},
	"session.run":    {"older", "newer"},
	"window.Ring":    {"visits"},
}

// isLater reports whether a field of a struct is one of laterFields.
func isLater(t reflect.Type, f reflect.StructField) bool {
	name, _, _ := strings.Cut(t.String(), "[")
	return slices.Contains(laterFields[name], f.Name)
}

// isDerived reports whether no release's images store a field.
func isDerived(f reflect.StructField) bool {
	value := f.Tag.Get(tag)
	return value == tagDerived || value == tagAddedDerived
}

// releasedField is a field with the type that it had in a release. Its Offset is that in today's memory.
type releasedField struct {
	reflect.StructField
	releasedOffset uintptr
}

// releasedStruct returns the fields and the size that a struct had in the planner's release.
func (p *planner) releasedStruct(t reflect.Type) (fields []releasedField, size uintptr) {
	align := 1
	for i := range t.NumField() {
		f := t.Field(i)
		switch value := f.Tag.Get(tag); {
		case isLater(t, f), value == tagIsRelease1, value == tagReplaced && !p.release1,
			(value == tagAdded || value == tagAddedDerived) && p.release1:
			continue
		case value == tagReplaced:
			f.Name = strings.TrimSuffix(f.Name, "1")
		case value == tagExtended && p.release1:
			f.Type = f.Type.Field(0).Type
		}
		offset := roundUp(size, f.Type.FieldAlign())
		fields = append(fields, releasedField{f, offset})
		size, align = offset+p.releasedSize(f.Type), max(align, f.Type.FieldAlign())
	}
	return fields, roundUp(size, align)
}

// releasedSize returns the size that a type had in the planner's release.
func (p *planner) releasedSize(t reflect.Type) uintptr {
	switch {
	case t == reflect.TypeFor[wire.Update](): // it has since gained a last field, which images omit
		return unsafe.Offsetof(wire.Update{}.Verdict)
	case t.Kind() == reflect.Array:
		return uintptr(t.Len()) * p.releasedSize(t.Elem())
	case t.Kind() == reflect.Struct:
		_, size := p.releasedStruct(t)
		return size
	}
	return t.Size()
}

func roundUp(n uintptr, align int) uintptr {
	return (n + uintptr(align) - 1) &^ (uintptr(align) - 1)
}

// release1Flags returns the offsets of the booleans that Read sets in a struct.
func (p *planner) release1Flags(t reflect.Type) (offsets []uintptr) {
	for i := range t.NumField() {
		if f := t.Field(i); p.release1 && f.Tag.Get(tag) == tagIsRelease1 {
			offsets = append(offsets, f.Offset)
		}
	}
	return offsets
}
