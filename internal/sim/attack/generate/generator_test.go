package generate

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// newTestGenerator returns a generator of r1 that has the keys of all four replicas, and so can make every certificate.
func newTestGenerator(seed uint64, threshold bool) *Generator {
	g, l := group.MustNew(1, 0), core.Limits{OrdinalWindow: 2, InFlight: 2}
	return NewGenerator(Config{Self: 1, Group: g, Epoch: 1, Limits: l, Keys: g.All(),
		Source: rand.New(rand.NewPCG(seed, 1)),
		Wire: wire.Limits{N: 4, UpdateBytes: 40, RequestBytes: 80, RequestUpdates: 3, AckParts: 8, Wants: 8, Recalls: 8,
			Window: core.ViewWindow(l), Lane: core.LaneWindow(l), Enough: 2, Links: 8, SegmentBytes: 4096,
			NamedBytes: 4096, Threshold: threshold, SignedUpdates: true},
		Sign: func(id group.ID, m wire.Message) *wire.Envelope {
			e := wire.NewEnvelope(wire.Header{Sender: id, Epoch: 1, Incarnation: 1}, m)
			e.Finish(wire.Proof{Count: 1})
			return e
		},
		SignUpdate: func(u *wire.Update) { u.Sig[0] = 1 },
	})
}

// tally is, by the path of each field of a message, the classes of values that the field has had.
type tally map[string]map[string]bool

// declare adds the fields of a type.
func (c tally) declare(t reflect.Type, path string) {
	switch {
	case t == envelopeType:
		c[path] = map[string]bool{"set": false}
	case t.Kind() == reflect.Pointer:
		c.declare(t.Elem(), path)
	case t.Kind() == reflect.Struct:
		for f := range t.Fields() {
			c.declare(f.Type, path+"."+f.Name)
		}
	case t.Kind() == reflect.Slice && t.Elem().Kind() != reflect.Uint8:
		c.declare(t.Elem(), path)
	case isNumber(reflect.Zero(t)):
		c[path] = map[string]bool{"smallest": false, "largest": false, "largest signed": false}
	default:
		c[path] = map[string]bool{"set": false}
	}
}

// count notes the values in v.
func (c tally) count(v reflect.Value, path string) {
	switch t := v.Type(); {
	case t.Kind() == reflect.Pointer && t != envelopeType:
		if !v.IsNil() {
			c.count(v.Elem(), path)
		}
	case t.Kind() == reflect.Struct:
		for i, name := range fieldsOf(t) {
			c.count(v.Field(i), path+"."+name)
		}
	case t.Kind() == reflect.Slice && t.Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			c.count(v.Index(i), path)
		}
	case isNumber(v):
		n, largest := numberOf(v), uint64(math.MaxUint64)>>(64-t.Bits())
		for class, is := range map[string]bool{"smallest": n <= 1, "largest": n >= largest-1, // a range ends at it
			"largest signed": n == largest/2 || n == largest/2+1} {
			c[path][class] = c[path][class] || is
		}
	case !v.IsZero():
		c[path]["set"] = true
	}
}

// refused are the extremes that well-formed messages never or only rarely have, as prefixes of "path: class".
var refused = []string{
	"RECON.List.Length: ", // that of a request
	// The REPORT's own fields bound these, so several extremes must coincide. Other kinds have the same structs.
	"REPORT.Prepared.Vote.View: largest", "REPORT.Prepared.Vote.Ordinal: largest",
	"REPORT.Carried.Resolution.View: largest", "REPORT.Carried.Resolution.Base: largest",
	"REPORT.Carried.Resolution.Start: largest",
}

// TestEveryFieldReachesItsExtremes fails if a kind has no prototype, if the generator cannot draw a field, or if the
// decoder refuses all messages in which a field has an extreme value.
func TestEveryFieldReachesItsExtremes(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	generators := []*Generator{newTestGenerator(1, false), newTestGenerator(2, true)}
	for kind := wire.Kind(1); kind <= wire.LastKind; kind++ {
		if prototypes[kind] == nil {
			t.Fatalf("%s is missing from prototypes", kind)
		}
	}
	c := tally{}
	for _, m := range prototypes[1:] {
		c.declare(reflect.TypeOf(m), m.Kind().String())
	}
	var missing []string
	for round := 0; round == 0 || len(missing) > 0 && round < 200; round++ {
		for _, m := range prototypes[1:] {
			name := m.Kind().String()
			ofKind := func(s string) bool { return strings.HasPrefix(s, name+".") }
			if round > 0 && !slices.ContainsFunc(missing, ofKind) {
				continue
			}
			for i := range 50 {
				g := generators[i%2]
				if m := g.Generate(m.Kind()); m != nil {
					c.count(reflect.ValueOf(m), name)
					g.Observe(g.Sign(g.Self, m))
				}
			}
		}
		missing = c.missing()
	}
	for _, m := range missing {
		t.Errorf("never generated: %s", m)
	}
}

// missing lists the classes that fields have not had, and could have.
func (c tally) missing() (list []string) {
	for _, path := range slices.Sorted(maps.Keys(c)) {
		for class, seen := range c[path] {
			name := fmt.Sprintf("%s: %s", path, class)
			if !seen && !slices.ContainsFunc(refused, func(r string) bool { return strings.HasPrefix(name, r) }) {
				list = append(list, name)
			}
		}
	}
	return list
}

// TestValuesFollowWhatWasObserved: votes are for the observed proposal, and at both sides of the end of the window.
func TestValuesFollowWhatWasObserved(t *testing.T) {
	t.Parallel()
	g := newTestGenerator(1, false)
	seen := wire.Vote{View: 7000, Ordinal: 1_000_000, Proposal: wire.Digest{31: 9}}
	g.Observe(g.Sign(2, &wire.Prepare{Vote: seen}))
	window := uint64(g.Wire.Window)
	want := map[uint64]bool{1: true, seen.Ordinal - 1: true, seen.Ordinal + window: true,
		seen.Ordinal + window + 1: true, math.MaxUint64 - window: true, math.MaxUint64: true}
	for i := 0; i < 50_000 && len(want) > 0; i++ {
		m, ok := g.Generate(wire.KindCommit).(*wire.Commit)
		if ok && m.View == seen.View && m.Proposal == seen.Proposal {
			delete(want, m.Ordinal)
		}
	}
	if len(want) > 0 {
		t.Errorf("no COMMIT for the observed view and proposal has the ordinals %v", slices.Sorted(maps.Keys(want)))
	}
}

// TestObservedMessagesAreNotChanged: a simulation shares them with the correct replicas.
func TestObservedMessagesAreNotChanged(t *testing.T) {
	t.Parallel()
	g := newTestGenerator(3, false)
	var all []*wire.Envelope
	for range 3000 {
		if m := g.Generate(g.kind()); m != nil {
			all = append(all, g.Sign(g.Self, m))
			g.Observe(all[len(all)-1])
			g.Mutate(m)
			g.Series(m, 2)
		}
	}
	for _, e := range all {
		if wire.NewEnvelope(e.Header, e.Msg).Digest != e.Digest {
			t.Fatalf("a %s was changed after it was observed", e.Kind)
		}
	}
}

// TestMalformedMessagesReachTheDecoder: if the decoder lacks a check, the generator makes messages that break it. Here
// the decoder takes a fifth replica for a member.
func TestMalformedMessagesReachTheDecoder(t *testing.T) {
	t.Parallel()
	g := newTestGenerator(1, false)
	g.Wire.N++
	for range 10_000 {
		if m, ok := g.Generate(wire.KindPong).(*wire.Pong); ok && !g.Group.Has(m.Dest) {
			return
		}
	}
	t.Error("no RTT-PONG names a replica that does not exist")
}
