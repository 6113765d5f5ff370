package generate

import (
	"encoding/binary"
	"fmt"
	"math"
	"reflect"
	"slices"
	"sync"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// The functions here never write through a pointer or into a slice that they were given: observed messages are shared
// with the correct replicas of a simulation.

var (
	idType     = reflect.TypeFor[group.ID]()
	setType    = reflect.TypeFor[group.Set]()
	vectorType = reflect.TypeFor[wire.Vector]()
	rowsType   = reflect.TypeFor[wire.Rows]()
)

// fieldNames caches fieldsOf, because reflect.Type.Field is slow.
var fieldNames sync.Map

// fieldsOf returns the names of the fields of a struct.
func fieldsOf(t reflect.Type) []string {
	if names, ok := fieldNames.Load(t); ok {
		return names.([]string)
	}
	var names []string
	for f := range t.Fields() {
		names = append(names, f.Name)
	}
	fieldNames.Store(t, names)
	return names
}

// shallowCopy returns a pointer to a copy of what p points to.
func shallowCopy(p reflect.Value) reflect.Value {
	c := reflect.New(p.Type().Elem())
	c.Elem().Set(p.Elem())
	return c
}

// isNumber reports whether v is an integer that counts something.
func isNumber(v reflect.Value) bool {
	return (v.CanInt() || v.CanUint()) && v.Type().Bits() >= 32 && v.Type() != setType
}

// counters appends the numbers and digests of a struct, but not those behind pointers or in lists.
func counters(v reflect.Value, list []reflect.Value) []reflect.Value {
	switch {
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			list = counters(v.Field(i), list)
		}
	case isNumber(v) || v.Type() == digestType:
		list = append(list, v)
	}
	return list
}

// increment adds 1 to a number or a digest.
func increment(v reflect.Value) {
	if d, ok := v.Addr().Interface().(*wire.Digest); ok {
		binary.LittleEndian.PutUint64(d[:], binary.LittleEndian.Uint64(d[:])+1)
		return
	}
	setNumber(v, numberOf(v)+1)
}

func numberOf(v reflect.Value) uint64 {
	if v.CanInt() {
		return uint64(v.Int())
	}
	return v.Uint()
}

// setNumber stores the low bits of n.
func setNumber(v reflect.Value, n uint64) {
	if v.CanInt() {
		v.SetInt(int64(n))
	} else {
		v.SetUint(n)
	}
}

// fill sets the zero value v to a plausible one.
func (g *Generator) fill(v reflect.Value, name string) {
	switch t := v.Type(); {
	case t == envelopeType:
		v.Set(reflect.ValueOf(g.observed(g.kind())))
	case t == idType || t == setType || t.Kind() == reflect.Bool:
		g.mutate(v, name)
	case t.Kind() == reflect.Pointer:
		if oneIn(g.Source, 2) {
			v.Set(reflect.New(t.Elem()))
			g.fill(v.Elem(), name)
		}
	case t.Kind() == reflect.Struct:
		if h := g.values[field{t, ""}]; h != nil && name != "" && !oneIn(g.Source, 4) {
			v.Set(recent(g.Source, *h))
			return
		}
		for i, f := range fieldsOf(t) {
			g.fill(v.Field(i), f)
		}
		g.repair(v)
	case t == rowsType:
		rows := make(wire.Rows, g.Group.N())
		for i := range rows {
			rows[i] = g.embedded(wire.KindSummary, group.FromIndex(i))
		}
		v.Set(reflect.ValueOf(rows))
	case t == vectorType && g.names[t] == nil:
		v.Set(reflect.ValueOf(make(wire.Vector, g.Group.N())))
	case t.Kind() == reflect.Slice && t != vectorType:
		g.resize(v, name, pick(g.Source, 1, 1, 0, 2))
	default:
		if seen, ok := g.value(t, name); ok {
			v.Set(seen)
		} else {
			g.mutate(v, name)
		}
	}
}

// mutate changes one part of v, which it finds by a random descent.
func (g *Generator) mutate(v reflect.Value, name string) {
	switch t := v.Type(); {
	case t == envelopeType:
		v.Set(reflect.ValueOf(g.mutatedEnvelope(v.Interface().(*wire.Envelope))))
	case t == idType && g.raw:
		v.SetUint(uint64(pick(g.Source, 0, g.Group.N()+1, group.MaxReplicas+1, math.MaxUint8)))
	case t == setType && g.raw:
		v.SetUint(pick(g.Source, 0, v.Uint()|1<<g.Group.N(), 1<<63, math.MaxUint64))
	case t == idType:
		v.SetUint(uint64(group.FromIndex(g.Source.IntN(g.Group.N()))))
	case t == setType:
		v.SetUint(uint64(pick(g.Source, g.Group.All(), g.Group.Others(g.Self), g.subset(g.Group.All()),
			group.SetOf(g.Self))))
	case t.Kind() == reflect.Bool:
		v.SetBool(oneIn(g.Source, 2))
	case v.CanInt() || v.CanUint():
		setNumber(v, g.extreme(v, name))
	case t.Kind() == reflect.Array && t.Elem().Kind() == reflect.Uint8:
		g.mutateBytes(v)
	case t.Kind() == reflect.Pointer && (v.IsNil() || oneIn(g.Source, 4)):
		v.SetZero()
		g.fill(v, name)
	case t.Kind() == reflect.Pointer:
		v.Set(shallowCopy(v))
		g.mutate(v.Elem(), name)
	case t.Kind() == reflect.Struct:
		i := g.Source.IntN(v.NumField())
		if f := v.Field(i); !isNumber(f) || !g.likeSibling(f, v) {
			g.mutate(f, fieldsOf(t)[i])
		}
		g.repair(v)
	case t.Kind() == reflect.Slice:
		g.mutateList(v, name)
	default:
		panic(fmt.Sprintf("generate: field %s has the unsupported type %s; add a case to Generator.mutate", name, t))
	}
}

// likeSibling sometimes sets a number to that of another field of its struct, or next to it.
func (g *Generator) likeSibling(number, parent reflect.Value) bool {
	if !oneIn(g.Source, 6) {
		return false
	}
	sibling := parent.Field(g.Source.IntN(parent.NumField()))
	if isNumber(sibling) {
		setNumber(number, numberOf(sibling)+uint64(g.Source.IntN(3)-1))
	}
	return isNumber(sibling)
}

// mutatedEnvelope returns another message of the same kind and signer as e, or nil.
func (g *Generator) mutatedEnvelope(e *wire.Envelope) *wire.Envelope {
	switch {
	case e == nil:
		return g.observed(g.kind())
	case g.Keys.Has(e.Sender) && g.depth < maxDepth && !oneIn(g.Source, 4):
		g.depth++
		defer func() { g.depth-- }()
		if m := g.Mutate(e.Msg); m != nil {
			return g.Sign(e.Sender, m)
		}
	case !oneIn(g.Source, 3):
		if list := g.matching(e.Kind, func(o *wire.Envelope) bool { return o.Sender == e.Sender }); len(list) > 0 {
			return pick(g.Source, list...)
		}
	}
	return nil
}

// mutateBytes replaces a digest, key or signature: by zeros, by one that was observed, or by one that means nothing.
func (g *Generator) mutateBytes(v reflect.Value) {
	choice := g.Source.IntN(4)
	if seen, ok := g.anyValue(v.Type()); ok && choice >= 2 {
		v.Set(seen)
		return
	}
	v.SetZero()
	if choice > 0 {
		v.Index(0).SetUint(uint64(1 + g.Source.IntN(255)))
	}
}

// maxLength is the most elements of a generated list.
const maxLength = 2048

// mutateList changes the length of a list or one element, changes all elements, or repeats or swaps two.
func (g *Generator) mutateList(v reflect.Value, name string) {
	perReplica := v.Type() == vectorType || v.Type() == rowsType
	if v.Len() == 0 || (!perReplica || g.raw) && oneIn(g.Source, 3) {
		limit := int(min(pick(g.Source, g.limits...), maxLength))
		g.resize(v, name, pick(g.Source, 0, 1, max(0, v.Len()-1), v.Len()+1, limit-1, limit, limit+1))
		return
	}
	g.resize(v, name, v.Len())
	i, j := g.Source.IntN(v.Len()), g.Source.IntN(v.Len())
	switch choice := g.Source.IntN(8); {
	case choice == 7 && i != j && (g.raw || v.Type() != rowsType):
		v.Index(i).Set(v.Index(j))
	case choice == 6 && i != j && (g.raw || v.Type() != rowsType):
		reflect.Swapper(v.Interface())(i, j)
	case choice >= 4 && v.Len() <= 16:
		for i := range v.Len() {
			g.mutate(v.Index(i), name)
		}
	case choice >= 2 && perReplica:
		g.mutate(v.Index(g.Self.Index()), name)
	default:
		g.mutate(v.Index(i), name)
	}
}

// resize replaces a list by a copy of another length. The first new elements are plausible. Each of the others repeats
// the one before it, usually with one number or digest raised by 1, so that a long list takes few choices.
func (g *Generator) resize(v reflect.Value, name string, length int) {
	list := reflect.MakeSlice(v.Type(), length, length)
	kept := reflect.Copy(list, v)
	v.Set(list)
	if v.Type().Elem().Kind() == reflect.Uint8 {
		return
	}
	rising := -1
	if length > max(kept, 2) {
		rising = g.Source.IntN(len(counters(list.Index(0), nil))+1) - 1
	}
	for i := kept; i < length; i++ {
		e := list.Index(i)
		if i < 2 {
			g.fill(e, name)
			continue
		}
		if e.Set(list.Index(i - 1)); rising >= 0 {
			increment(counters(e, nil)[rising])
			g.repair(e)
		}
	}
}

// extreme returns a value for the integer v at which a receiver's arithmetic or one of its windows may go wrong.
// Values wrap around to the width of v.
func (g *Generator) extreme(v reflect.Value, name string) uint64 {
	s, bits := g.Source, v.Type().Bits()
	near := func(n uint64) uint64 { return n + uint64(pick(s, 0, 0, 1, -1, 2, -2)) }
	current := func() uint64 {
		seen, ok := g.value(v.Type(), name)
		if oneIn(s, 4) {
			seen, ok = g.anyValue(v.Type())
		}
		if !ok || oneIn(s, 2) {
			seen = v
		}
		return numberOf(seen)
	}
	largest := func() uint64 { return pick(s, ^uint64(0), ^uint64(0), 1<<(bits-1)-1) } // unsigned or signed
	switch s.IntN(12) {
	case 0:
		return near(current())
	case 1:
		return current() + uint64(s.IntN(33)-16)
	case 2, 3:
		return near(current() + g.limit())
	case 4:
		return near(current() - g.limit())
	case 5:
		return uint64(s.IntN(3))
	case 6, 7:
		return largest()
	case 8:
		return largest() + uint64(pick(s, -1, 1, -1-s.IntN(16)))
	case 9:
		return near(largest() - pick(s, g.limit(), current()))
	case 10:
		return near(1 << pick(s, s.IntN(bits), bits/2, bits/2-1, bits-2))
	}
	return current() + pick(s, uint64(1), ^uint64(0))<<s.IntN(bits)
}

// limit returns a limit of the cluster, in half of the cases a window.
func (g *Generator) limit() uint64 {
	if oneIn(g.Source, 2) {
		return pick(g.Source, g.limits...)
	}
	return uint64(g.window())
}

// window returns the size of a window, of senders or of receivers.
func (g *Generator) window() int {
	return pick(g.Source, g.Wire.Window, g.Wire.Lane, g.Limits.OrdinalWindow, g.Limits.InFlight)
}

// subset returns some members of a set that is not empty, at least one.
func (g *Generator) subset(of group.Set) group.Set {
	members := slices.Collect(of.All())
	some := group.SetOf(pick(g.Source, members...))
	for range g.Source.IntN(len(members)) {
		some = some.With(pick(g.Source, members...))
	}
	return some
}
