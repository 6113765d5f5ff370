package check

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/catchup"
	"github.com/primebft/prime/internal/core/checkpoint"
	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/core/suspect"
	"github.com/primebft/prime/internal/core/window"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// What a replica's core can grow is found by looking at the core itself, so that nothing that is added to it later is
// forgotten: every slice, map, list and ring in it, however deep, needs a limit here and a line in
// docs/internals/limits.md.
// It is named by its path, the fields from core.Replica on; elements of what is indexed have the path of the whole and
// "[]".

// Sizes is what a limit is computed from.
type Sizes struct {
	core.Limits
	Group group.Group
}

func (s Sizes) lane() int { return core.LaneWindow(s.Limits) }
func (s Sizes) view() int { return core.ViewWindow(s.Limits) }

// kept is how many executed ordinals are held.
func (s Sizes) kept() int { return core.Kept(s.Limits) }

// runs is how many runs of clients' numbers are remembered.
func (s Sizes) runs() int { return s.SessionLimits(s.Group.N()).Most() }

// perReplica is what has one place for each replica.
func perReplica(s Sizes) int { return s.Group.N() }

// growths are the limits, by path.
var growths = map[string]func(Sizes) int{
	"cfg.Incarnations": perReplica, "preorder.cfg.Incarnations": perReplica, "recon.cfg.Incarnations": perReplica,
	"preorder.lanes": perReplica, "preorder.peers": perReplica, "recon.lanes": perReplica, "recon.lanes[].stored": perReplica,
	"recon.pinned": perReplica, "preorder.lanes[].streams": perReplica,
	"election.votes": perReplica, "reports.instances": perReplica, "change.reports": perReplica, "change.prepares": perReplica,
	"change.offered": perReplica,
	"change.commits": perReplica, "change.shares[].list": perReplica, "suspect.answers": perReplica, "suspect.bounds": perReplica,
	"suspect.numbers": perReplica, "suspect.reported": perReplica, "suspect.trips": perReplica, "rounds": perReplica,
	"met":       perReplica,
	"past.told": func(Sizes) int { return 0 }, // while a replica lives there is no past
	"helpAt":    perReplica, "helped": perReplica, "accounts": perReplica, "dropped.lanes": perReplica,
	"early": perReplica, "forwardAt": perReplica,
	"earlyBytes": perReplica, "earlyPings": perReplica, "checkpoints.votes": perReplica, "checkpoints.passed": perReplica, "checkpoints.answerAt": perReplica, "transfers.last": perReplica,
	"asked": perReplica, "catchup.peers": perReplica, "catchup.askers": perReplica, "catchup.outlines": perReplica,

	"preorder.pending":                  func(s Sizes) int { return s.PendingBytes/preorder.UpdateCost + 1 },
	"preorder.lanes[].slots":            func(s Sizes) int { return RingLimit((s.kept() + 2) * s.lane()) },
	"preorder.lanes[].slots[].tallies":  func(s Sizes) int { return 2 * s.Group.N() }, // of each replica two
	"recon.lanes[].slots":               func(s Sizes) int { return RingLimit(s.lane()) },
	"recon.lanes[].slots[].parts":       perReplica,
	"recon.lanes[].slots[].tried":       func(s Sizes) int { return s.Group.N() / s.Group.OneCorrect() },
	"recon.queue":                       func(s Sizes) int { return 4 * s.Group.N() * s.lane() },
	"recon.batches":                     func(s Sizes) int { return 4 * s.Group.N() * s.lane() },
	"recon.batches[].parts":             func(s Sizes) int { return 4 * s.Group.N() * s.lane() },
	"preorder.peers[].answers.list":     func(Sizes) int { return preorder.MaxAnswers },
	"preorder.lanes[].pace.charges":     Sizes.lane,
	"order.turns.origins":               perReplica,
	"order.turns.rations":               perReplica,
	"preorder.finalAcks":                func(Sizes) int { return 0 }, // emptied in every step
	"spare":                             func(Sizes) int { return 0 }, // only capacity, which the node limits
	"preorder.flow.flights":             func(s Sizes) int { return s.InFlight },
	"preorder.offers.open":              func(s Sizes) int { return s.InFlight },
	"preorder.offers.withheld":          func(s Sizes) int { return s.InFlight },
	"order.naming.clocks":               perReplica,
	"order.naming.offers":               func(Sizes) int { return wire.MaxOffers },
	"order.naming.underway":             func(s Sizes) int { return s.OrdinalWindow },
	"held":                              func(s Sizes) int { return RingLimit(s.kept() + 1) },
	"order.slots":                       func(s Sizes) int { return RingLimit(s.kept() + 1 + s.view()) },
	"order.slots[].commits":             func(s Sizes) int { return s.Group.Quorum() },
	"order.slots[].known":               func(s Sizes) int { return 3 + 2*s.Group.N() }, // order.retain
	"order.slots[].round.votes":         func(s Sizes) int { return 2 * s.Group.N() },
	"order.windows":                     func(s Sizes) int { return s.kept() + s.view() + 2 },
	"sessions.lists":                    func(s Sizes) int { return 2 * s.Group.N() },
	"sessions.runs":                     Sizes.runs,
	"sessions.sessions":                 Sizes.runs,
	"sessions.holdings":                 Sizes.runs,
	"sessions.places":                   Sizes.runs,
	"suspect.challenges":                func(Sizes) int { return suspect.MaxChallenges },
	"suspect.short.since":               func(s Sizes) int { return 2 * s.view() },
	"reports.instances[].held":          func(Sizes) int { return 3 },
	"reports.instances[].tallies":       func(s Sizes) int { return 2 * s.Group.N() },
	"change.lists":                      perReplica,
	"change.resolved":                   func(s Sizes) int { return s.Group.N() + 2 },
	"change.shares":                     func(s Sizes) int { return s.Group.N() * s.Group.N() },
	"checkpoints.votes[]":               func(Sizes) int { return checkpoint.Kept },
	"checkpoints.made":                  func(Sizes) int { return checkpoint.Kept },
	"early[]":                           func(Sizes) int { return core.MaxEarly },
	"recalled":                          func(s Sizes) int { return s.view() + s.Group.N()*(1+2*s.view()) },
	"free.sent":                         func(s Sizes) int { return core.MaxFreeRecalls(s.Group.N(), s.Limits) },
	"catchup.askers[].asks":             func(Sizes) int { return catchup.MaxAsks },
	"catchup.links":                     func(Sizes) int { return catchup.MaxLinks },
	"catchup.outlines[].links":          func(Sizes) int { return catchup.MaxLinks },
	"catchup.active":                    func(Sizes) int { return catchup.Active },
	"catchup.active[].asked":            func(Sizes) int { return catchup.MaxAsked },
	"catchup.active[].parts":            func(Sizes) int { return wire.Spacing },
	"catchup.active[].parts[].ordinals": func(Sizes) int { return wire.Spacing },
}

// RingLimit is the most slots that a ring takes whose newest entry is at most span after its oldest: rings double.
func RingLimit(span int) int { return max(8, 2*span) }

// sealed reports whether a type is not looked into: messages, whose sizes the decoder limits, and the like.
func sealed(t reflect.Type) bool {
	p := t.PkgPath()
	return strings.HasSuffix(p, "internal/proto/wire") || strings.HasSuffix(p, "internal/proto/group") || t == reflect.TypeFor[rand.Rand]()
}

// isRing reports whether a type is a window.Ring, of whatever.
func isRing(t reflect.Type) bool {
	return t.PkgPath() == reflect.TypeFor[window.Ring[int]]().PkgPath() && strings.HasPrefix(t.Name(), "Ring[")
}

// below is the path of a field.
func below(path, field string) string { return strings.TrimPrefix(path+"."+field, ".") }

// scan finds what can grow in values of a type. It reports whether there is anything; found may be nil. A type that
// contains itself, as elements of a list do, can grow.
func scan(t reflect.Type, path string, found map[string]bool, above ...reflect.Type) (grows bool) {
	note := func() {
		if grows = true; found != nil {
			found[path] = true
		}
	}
	if slices.Contains(above, t) {
		note()
		return grows
	}
	above = append(above[:len(above):len(above)], t)
	switch {
	case sealed(t):
	case isRing(t):
		note()
		field, _ := t.FieldByName("slots")
		scan(field.Type.Elem(), path+"[]", found, above...)
	case t.Kind() == reflect.Pointer, t.Kind() == reflect.Array:
		return scan(t.Elem(), path, found, above...)
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Map:
		note()
		scan(t.Elem(), path+"[]", found, above...)
	case t.Kind() == reflect.Struct:
		for i := range t.NumField() {
			grows = scan(t.Field(i).Type, below(path, t.Field(i).Name), found, above...) || grows
		}
	}
	return grows
}

// Gauge measures everything that can grow in a value; of what there is many times, the largest.
type Gauge struct {
	most  map[string]int
	plain map[reflect.Type]bool // types in which nothing can grow
	seen  map[uintptr]bool      // what pointers point to, so that a circle of them has an end
	parts map[spot][]part       // of each struct that was met, in each place
}

// spot is a type in a place, and part one of its fields in which something can grow.
type (
	spot struct {
		t    reflect.Type
		path string
	}
	part struct {
		index int
		path  string
	}
)

func NewGauge() *Gauge {
	return &Gauge{map[string]int{}, map[reflect.Type]bool{}, map[uintptr]bool{}, map[spot][]part{}}
}

func (g *Gauge) note(path string, n int) { g.most[path] = max(g.most[path], n) }

// isPlain reports whether nothing can grow in values of a type.
func (g *Gauge) isPlain(t reflect.Type) bool {
	plain, known := g.plain[t]
	if !known {
		plain = !scan(t, "", nil)
		g.plain[t] = plain
	}
	return plain
}

// measure looks at a value.
func (g *Gauge) measure(v reflect.Value, path string) {
	t := v.Type()
	if g.isPlain(t) {
		return
	}
	switch {
	case isRing(t):
		g.elements(v.FieldByName("slots"), path)
	case t.Kind() == reflect.Pointer:
		if !v.IsNil() && !g.seen[v.Pointer()] {
			g.seen[v.Pointer()] = true
			g.measure(v.Elem(), path)
		}
	case t.Kind() == reflect.Slice, t.Kind() == reflect.Array:
		g.elements(v, path)
	case t.Kind() == reflect.Map:
		g.note(path, v.Len())
		if g.isPlain(t.Elem()) {
			return
		}
		for each := v.MapRange(); each.Next(); {
			g.measure(each.Value(), path+"[]")
		}
	case t.Kind() == reflect.Struct:
		for _, p := range g.partsOf(t, path) {
			g.measure(v.Field(p.index), p.path)
		}
	}
}

// partsOf is worked out once for each place: reflection tells the names of fields slowly.
func (g *Gauge) partsOf(t reflect.Type, path string) []part {
	parts, known := g.parts[spot{t, path}]
	if !known {
		for i := range t.NumField() {
			if f := t.Field(i); !g.isPlain(f.Type) {
				parts = append(parts, part{i, below(path, f.Name)})
			}
		}
		g.parts[spot{t, path}] = parts
	}
	return parts
}

// elements measures what is indexed.
func (g *Gauge) elements(v reflect.Value, path string) {
	if v.Kind() != reflect.Array {
		g.note(path, v.Len())
		path += "[]"
	}
	if g.isPlain(v.Type().Elem()) {
		return
	}
	for i := range v.Len() {
		g.measure(v.Index(i), path)
	}
}

// WithinLimits checks everything that a core has against its limit. Those that are not of the newest rules are not
// looked at.
func WithinLimits(m core.Machine, g *Gauge, s Sizes) error {
	r, ok := m.(*core.Replica)
	if !ok {
		return nil
	}
	clear(g.most)
	clear(g.seen)
	g.measure(reflect.ValueOf(r), "")
	for path, size := range g.most {
		limit, ok := growths[path]
		if !ok {
			return fmt.Errorf("%s has no limit; add one to growths in internal/sim/check", path)
		} else if most := limit(s); size > most {
			return fmt.Errorf("%s has %d entries, the limits allow %d", path, size, most)
		}
	}
	return nil
}
