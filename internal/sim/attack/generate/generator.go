// Package generate is a Byzantine replica that follows no script. A Generator makes well-formed, validly signed
// messages of every kind, with fields drawn at their extremes. An Adversary sends them, and tampers with the messages
// of its own core. Every choice comes from a Source, so a seed or a fuzzer can drive both.
//
// The generator finds fields by reflection, so a new field needs no change here. A new kind needs an entry in
// prototypes, and a case in Generator.repair if its fields depend on each other. TestEveryFieldReachesItsExtremes fails
// until it has them.
//
// Some mutations are not repaired, so that a check missing from the decoder shows. Most attacks avoid provable
// equivocation, because a blacklisted replica is ignored. Many also withhold votes and repairs, or the adversary's own
// core would hide a stall. Faults that need several exact values at once are found rarely, and messages that are merely
// expensive never, because these runs do not measure CPU time.
package generate

import (
	"reflect"
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Source makes every choice. A *rand.Rand is one.
type Source interface {
	// IntN returns a number from 0 to n-1.
	IntN(n int) int
}

// pick returns one of the options.
func pick[T any](s Source, options ...T) T { return options[s.IntN(len(options))] }

// oneIn returns true once in n times.
func oneIn(s Source, n int) bool { return s.IntN(n) == n-1 }

// Config describes the Byzantine replica and its cluster.
type Config struct {
	Self   group.ID
	Group  group.Group
	Epoch  uint32
	Limits core.Limits // of the correct replicas
	Wire   wire.Limits // likewise
	Source Source
	// Keys are the replicas in whose names Sign can sign. Self is one of them.
	Keys group.Set
	Sign func(group.ID, wire.Message) *wire.Envelope
	// SignUpdate makes an update valid: it replaces the client by one that the adversary controls, and signs.
	SignUpdate func(*wire.Update)
}

// prototypes has an empty message of every kind, by kind.
var prototypes = func() (byKind [wire.LastKind + 1]wire.Message) {
	for _, m := range []wire.Message{
		&wire.PreorderRequest{}, &wire.PreorderAck{}, &wire.Summary{}, &wire.SummaryMatrix{}, &wire.PrePrepare{},
		&wire.Prepare{}, &wire.Commit{}, &wire.Fetch{}, &wire.Status{}, &wire.Certificate{}, &wire.Evidence{},
		&wire.Ping{}, &wire.Pong{}, &wire.RoundTrip{}, &wire.Bound{}, &wire.Turnaround{}, &wire.NewLeader{},
		&wire.NewLeaderProof{}, &wire.Report{}, &wire.Echo{}, &wire.Ready{}, &wire.StateList{}, &wire.StateShare{},
		&wire.StateProof{}, &wire.Replay{}, &wire.ReplayPrepare{}, &wire.ReplayCommit{}, &wire.Window{}, &wire.Recall{},
		&wire.Parts{}, &wire.Checkpoint{}, &wire.CheckpointProof{}, &wire.OutlineAsk{}, &wire.Outline{},
		&wire.SegmentAsk{}, &wire.Segment{}, &wire.Clock{}, &wire.Abstain{},
	} {
		byKind[m.Kind()] = m
	}
	return byKind
}()

// Generator makes messages from the values that it has observed. It is not safe for concurrent use.
type Generator struct {
	Config
	memory
	limits []uint64 // every limit of the cluster; a receiver may add any of them to a field
	raw    bool     // the current mutation is not repaired, and may name replicas that do not exist
	depth  int      // of embedded messages that are being generated
}

// NewGenerator returns a generator that has observed nothing.
func NewGenerator(cfg Config) *Generator {
	g := &Generator{Config: cfg, memory: newMemory(),
		limits: []uint64{wire.Spacing, wire.MaxOffers, wire.MaxParts, core.MaxEarly, uint64(cfg.Wire.Window / 4),
			uint64(core.Kept(cfg.Limits))}}
	for _, limits := range []any{cfg.Wire, cfg.Limits} {
		for _, v := range reflect.ValueOf(limits).Fields() {
			if v.CanInt() && v.Int() > 0 && !slices.Contains(g.limits, uint64(v.Int())) {
				g.limits = append(g.limits, uint64(v.Int()))
			}
		}
	}
	return g
}

// attempts is how often a message is drawn again because the decoder refuses it.
const attempts = 6

// Generate returns a message of a kind that the decoder accepts, or nil if no attempt gave one. The message is an
// observed one or is assembled from observed values, and has up to three mutations.
func (g *Generator) Generate(kind wire.Kind) wire.Message {
	defer func(outer bool) { g.raw = outer }(g.raw)
	g.raw = false
	for range attempts {
		if m := g.attempt(g.template(kind), pick(g.Source, 0, 1, 1, 1, 1, 2, 2, 3)); m != nil {
			return m
		}
	}
	return nil
}

// Mutate returns a copy of m with one or two mutations that the decoder accepts, or nil if no attempt gave one.
func (g *Generator) Mutate(m wire.Message) wire.Message {
	defer func(outer bool) { g.raw = outer }(g.raw)
	g.raw = false
	for range attempts {
		if other := g.attempt(m, pick(g.Source, 1, 1, 1, 2)); other != nil {
			return other
		}
	}
	return nil
}

// attempt mutates m, and returns the result if the decoder accepts it. Sometimes the last mutation is raw: only the
// decoder then keeps the message from a core, so a check that it lacks shows.
func (g *Generator) attempt(m wire.Message, mutations int) wire.Message {
	for i := range mutations {
		g.raw = i == mutations-1 && oneIn(g.Source, 5)
		m = g.mutated(m)
	}
	decoded, raw := g.decode(m), g.raw
	if g.raw = false; decoded == nil || raw {
		return decoded // the encoding of a malformed message may be that of another one
	}
	return m
}

// Series returns up to count copies of m in which one number or digest rises by 1 from each to the next.
func (g *Generator) Series(m wire.Message, count int) (series []wire.Message) {
	fields := counters(reflect.ValueOf(m).Elem(), nil)
	if len(fields) == 0 {
		return nil
	}
	field := g.Source.IntN(len(fields))
	for range count {
		v := shallowCopy(reflect.ValueOf(m))
		increment(counters(v.Elem(), nil)[field])
		g.repair(v.Elem())
		if m = v.Interface().(wire.Message); g.decode(m) == nil {
			break
		}
		series = append(series, m)
	}
	return series
}

// template returns an observed message of a kind, or one that is assembled from observed values.
func (g *Generator) template(kind wire.Kind) wire.Message {
	if e := g.observed(kind); e != nil && oneIn(g.Source, 2) {
		return e.Msg
	}
	v := reflect.New(reflect.TypeOf(prototypes[kind]).Elem())
	g.fill(v.Elem(), "")
	return v.Interface().(wire.Message)
}

// mutated returns a copy of m with one mutation. The copy shares everything else with m.
func (g *Generator) mutated(m wire.Message) wire.Message {
	v := shallowCopy(reflect.ValueOf(m))
	g.mutate(v.Elem(), "")
	return v.Interface().(wire.Message)
}

// decode returns m as a receiver decodes it, or nil if the receiver refuses it.
func (g *Generator) decode(m wire.Message) wire.Message {
	e, err := g.Wire.Said(g.encode(m))
	if err != nil {
		return nil
	}
	return e.Msg
}

// encode returns the content of m, or nil if a raw mutation has left it without an encoding.
func (g *Generator) encode(m wire.Message) []byte {
	if g.raw {
		defer func() { _ = recover() }()
	}
	return wire.NewEnvelope(wire.Header{Sender: g.Self, Epoch: g.Epoch}, m).Content
}

// kind returns any kind.
func (g *Generator) kind() wire.Kind { return wire.Kind(1 + g.Source.IntN(int(wire.LastKind))) }

// maxDepth is how deeply generated messages are embedded in each other.
const maxDepth = 2

// embedded returns a signed message of a kind for use inside another: an observed one, or a generated one if the
// generator has the signer's key. Signer 0 means any. It returns nil if there is none.
func (g *Generator) embedded(kind wire.Kind, signer group.ID) *wire.Envelope {
	e := g.observedIf(kind, func(e *wire.Envelope) bool { return signer == 0 || e.Sender == signer })
	if signer == 0 {
		signer = g.Self
	}
	if !g.Keys.Has(signer) || g.depth == maxDepth || e != nil && !oneIn(g.Source, 3) {
		return e
	}
	g.depth++
	defer func() { g.depth-- }()
	if m := g.Generate(kind); m != nil {
		return g.Sign(signer, m)
	}
	return e
}
