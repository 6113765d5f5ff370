package generate

import (
	"reflect"

	"github.com/primebft/prime/internal/proto/wire"
)

// memory is what a generator has observed: signed messages by kind, and the values in them by type and field name.
type memory struct {
	envelopes [wire.LastKind + 1]history[*wire.Envelope]
	values    map[field]*history[reflect.Value]
	names     map[reflect.Type][]string // of the fields in values, in the order of their first observation
}

// field names the values that are interchangeable, such as every uint64 called View.
type field struct {
	of   reflect.Type
	name string
}

func newMemory() memory {
	return memory{values: map[field]*history[reflect.Value]{}, names: map[reflect.Type][]string{}}
}

// history is a bounded list, oldest first, that keeps all recent entries and ever fewer of the older ones.
type history[T any] []T

// historyLength is the most entries in a history.
const historyLength = 128

func (h *history[T]) add(v T) {
	if all := *h; len(all) == historyLength {
		for i := range historyLength / 4 {
			all[i] = all[2*i]
		}
		*h = append(all[:historyLength/4], all[historyLength/2:]...)
	}
	*h = append(*h, v)
}

// recent returns an entry of a list that is not empty: usually the last one, sometimes any.
func recent[T any](s Source, list []T) T {
	back := s.IntN(min(len(list), pick(s, 1, 1, 1, 1, 4, 8, 16, historyLength)))
	return list[len(list)-1-back]
}

var (
	envelopeType = reflect.TypeFor[*wire.Envelope]()
	digestType   = reflect.TypeFor[wire.Digest]()
)

// Observe records a signed message, the messages inside it, and their values.
func (m *memory) Observe(e *wire.Envelope) {
	if e == nil || e.Raw == nil {
		return
	}
	h := m.envelopes[e.Kind]
	for _, known := range h[max(0, len(h)-16):] {
		if known.Digest == e.Digest {
			return
		}
	}
	m.envelopes[e.Kind].add(e)
	if !e.Kind.Private() { // others refer to it by its digest
		m.record(reflect.ValueOf(e.Digest), e.Kind.String())
		m.record(reflect.ValueOf(e.Proof), "")
	}
	m.record(reflect.ValueOf(e.Msg).Elem(), "")
}

// recordedElements is how many elements of a list of values are recorded, from its end.
const recordedElements = 4

// record remembers a value and its parts.
func (m *memory) record(v reflect.Value, name string) {
	if v.Type() == envelopeType {
		m.Observe(v.Interface().(*wire.Envelope))
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			m.record(v.Elem(), name)
		}
		return
	case reflect.Struct:
		name = "" // its type says what it means
		for i, f := range fieldsOf(v.Type()) {
			m.record(v.Field(i), f)
		}
	case reflect.Slice:
		first := max(0, v.Len()-recordedElements)
		if v.Type().Elem() == envelopeType {
			first = 0
		}
		for i := first; i < v.Len() && v.Type().Elem().Kind() != reflect.Uint8; i++ {
			m.record(v.Index(i), name)
		}
	}
	key := field{v.Type(), name}
	h := m.values[key]
	if h == nil {
		h = new(history[reflect.Value])
		m.values[key], m.names[key.of] = h, append(m.names[key.of], name)
	}
	h.add(v)
}

// observed returns a recent message of a kind, or nil.
func (g *Generator) observed(kind wire.Kind) *wire.Envelope {
	if h := g.envelopes[kind]; h != nil {
		return recent(g.Source, h)
	}
	return nil
}

// matching returns the observed messages of a kind that fit, oldest first.
func (m *memory) matching(kind wire.Kind, fits func(*wire.Envelope) bool) (list []*wire.Envelope) {
	for _, e := range m.envelopes[kind] {
		if fits(e) {
			list = append(list, e)
		}
	}
	return list
}

// observedIf returns a recent message of a kind that fits, or nil.
func (g *Generator) observedIf(kind wire.Kind, fits func(*wire.Envelope) bool) *wire.Envelope {
	if list := g.matching(kind, fits); len(list) > 0 {
		return recent(g.Source, list)
	}
	return nil
}

// value returns a recent value of a field. If no field of that name was observed, it returns one of another field of
// the same type. Most unsigned numbers are ordinals, so these are preferred.
func (g *Generator) value(of reflect.Type, name string) (reflect.Value, bool) {
	h := g.values[field{of, name}]
	if ordinals := g.values[field{of, "Ordinal"}]; h == nil && ordinals != nil && !oneIn(g.Source, 3) {
		h = ordinals
	}
	if h == nil {
		return g.anyValue(of)
	}
	return recent(g.Source, *h), true
}

// anyValue returns a recent value of any field of a type.
func (g *Generator) anyValue(of reflect.Type) (reflect.Value, bool) {
	names := g.names[of]
	if len(names) == 0 {
		return reflect.Value{}, false
	}
	return recent(g.Source, *g.values[field{of, pick(g.Source, names...)}]), true
}
