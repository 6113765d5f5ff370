package apptest

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"time"
)

// maxEffort limits each shrinking and each sampling. Work is counted in records, and a run costs 10 more.
const maxEffort = 60_000

// maxEffortTime limits them for slow applications. The package's own tests raise it.
var maxEffortTime = 8 * time.Second

// effort measures the work of a diagnosis.
type effort struct {
	records int
	began   time.Time
}

func (e *effort) reset() { *e = effort{began: time.Now()} }

func (e *effort) left() bool { return e.records < maxEffort && time.Since(e.began) < maxEffortTime }

// shrink returns a smaller input for which try still has a finding, and that finding. It removes ever smaller ranges of
// records, from the end so that the first failure remains, and then queries and boundaries.
func (c *checker) shrink(in input, f *finding, try func(input) *finding) (input, *finding) {
	c.effort.reset()
	accept := func(smaller input) bool {
		if !c.effort.left() {
			return false
		}
		g := try(smaller)
		if g != nil {
			in, f = smaller, g
		}
		return g != nil
	}
	if n := f.at.records; n < len(in.entries) {
		accept(in.without(n, len(in.entries)))
	}
	withQueries := func(queries []string) bool { return accept(input{in.entries, queries, in.version}) }
	if f.at.output == answer {
		withQueries([]string{f.at.query})
	}
	for before := -1; before != len(in.entries)+len(in.queries); {
		before = len(in.entries) + len(in.queries)
		removeRanges(len(in.entries), func(i, j int) bool { return c.effort.left() && accept(in.without(i, j)) })
		removeRanges(len(in.queries), func(i, j int) bool {
			return withQueries(slices.Concat(in.queries[:i], in.queries[j:]))
		})
	}
	for i := 0; i < len(in.entries)-1 && c.effort.left(); i++ {
		if in.entries[i].end > endOfOrdinal && in.entries[i].version == in.entries[i+1].version {
			merged := in.without(0, 0)
			merged.entries[i].end = endOfOrdinal
			merged.number()
			accept(merged)
		}
	}
	return in, f
}

// removeRanges offers ranges of a list to remove, which reports whether it has removed one.
func removeRanges(length int, remove func(i, j int) bool) {
	for size := length; size > 0; size /= 2 {
		for j := length; j > 0; j -= size {
			if i := max(0, j-size); remove(i, j) {
				length -= j - i
			}
		}
	}
}

// unstable repeats the reference run, and returns the first difference.
func (c *checker) unstable(in input, times int) *finding {
	want := c.run(in, variation{}, nil)
	for ; times > 0 && want.fault == nil && c.effort.left(); times-- {
		if f := compare(want, c.run(in, variation{}, nil)); f != nil && f.what == "" {
			return f
		}
	}
	return nil
}

// investigate turns the finding of an experiment into a defect.
func (c *checker) investigate(e experiment, in input, f *finding) *Defect {
	if f.cause == Hang { // each attempt would take as long again
		return c.defect(e, Hang, in, f, in.without(f.at.records, len(in.entries)), f)
	}
	if f.what == "" && e.cause == "" {
		return c.nondeterministic(in, f, in)
	}
	try := func(in input) *finding {
		want := c.run(in, variation{realClock: e.realClock && e.cause == ""}, nil)
		g := want.fault
		if e.cause != "" {
			if g != nil {
				return nil
			}
			g = compare(want, c.run(in, e.variation, want))
		}
		if g == nil || g.cause != f.cause && (g.what != "" || f.what != "") {
			return nil
		}
		return g
	}
	// A difference proves the experiment's cause only if it recurs, and the reference run does not differ from itself.
	c.effort.reset()
	recurred := 0
	for i := 0; i < 10 && recurred < 3 && f.what == ""; i++ {
		if try(in) != nil {
			recurred++
		}
	}
	if f.what == "" && recurred < 3 {
		return c.nondeterministic(in, f, in)
	}
	small, g := c.shrink(in, f, try)
	if c.effort.reset(); g.what == "" {
		if c.unstable(small, 32) != nil {
			return c.nondeterministic(in, f, small)
		}
	}
	if f.what == "" && g.what == "" {
		g.cause = f.cause // the longer run shows better whether a shared result is a constant
	}
	return c.defect(e, c.causeOf(e, small, g), in, f, small, g)
}

// causeOf names the cause of a finding with a shrunk input.
func (c *checker) causeOf(e experiment, in input, f *finding) Cause {
	cause := f.cause
	crash := cause == Panic || cause == Failure
	switch {
	case e.late && cause == PageChanged, e.cause != "" && (crash || cause == ""),
		cause == ResultBuffer && e.cause != BatchBoundaries:
		cause = e.cause
	case !crash && cause != ResultCount:
	case f.inBatch && !in.entries[f.at.records-1].Update():
		return NoOp
	case crash && (slices.ContainsFunc(in.queries, c.isMalformed) || slices.ContainsFunc(in.entries,
		func(e entry) bool { return e.Update() && c.isMalformed(string(e.Payload)) })):
		return MalformedPayload
	}
	if cause == SnapshotIncomplete || cause == NotStored {
		if compare(c.run(in, variation{}, nil), c.run(in, variation{retell: true}, nil)) != nil {
			return VersionRepeated
		}
	}
	return cause
}

func (c *checker) isMalformed(payload string) bool { return payload == "" || c.malformed[payload] }

// defect describes a finding, and the corresponding one with a shrunk input.
func (c *checker) defect(e experiment, cause Cause, in input, f *finding, small input, g *finding) *Defect {
	if f.inBatch && g.inBatch { // shrinking has found the record within the batch
		located := *f
		located.at.records = min(f.at.records, small.entries[g.at.records-1].source+1)
		f = &located
	}
	d := &Defect{Cause: cause, Experiment: e.name, What: f.describe(in), Advice: advice[cause], Stack: g.stack,
		Shrunk: g.describe(small)}
	if c.realClock != "" && e.name == repeated.name {
		d.Advice += " The checker could not control the clock, so it cannot tell the wall clock from other causes."
	}
	if n := f.at.records; n > 0 {
		d.Record = in.entries[n-1].Record
	}
	if c.traits.queries {
		d.Queries = small.queries
	}
	for i := 0; i < len(small.entries); {
		j := small.next(i, endOfBatch)
		d.Input, i = append(d.Input, small.records(i, j)), j
	}
	return d
}

// nondeterministic explains a difference between runs that should be identical. Shrinking begins with start.
func (c *checker) nondeterministic(in input, f *finding, start input) *Defect {
	c.effort.reset()
	g := c.unstable(start, 48)
	if g == nil {
		// If later runs all agree with the second of the two, an earlier instance has left something behind.
		cause := Random
		if now := c.run(in, variation{}, nil); now.values[f.at].equal(f.got) {
			cause = SharedState
		}
		return c.defect(repeated, cause, in, f, in.without(f.at.records, len(in.entries)), f)
	}
	small, g := c.shrink(start, g, func(in input) *finding { return c.unstable(in, 24) })
	return c.defect(repeated, c.infer(small, g), in, f, small, g)
}

var address = regexp.MustCompile(`0x[0-9a-f]{8,}`)

// infer names the likely cause of a value that differs from run to run, from many samples of it.
func (c *checker) infer(in input, f *finding) Cause {
	if c.leaks(in) {
		return SharedState
	}
	c.effort.reset()
	var samples [][]byte
	counts, goroutines := map[string]int{}, true
	for len(samples) < 16 || len(samples) < 256 && c.effort.left() {
		t := c.run(in, variation{countGoroutines: true}, nil)
		samples = append(samples, t.values[f.at].data)
		counts[string(t.values[f.at].data)]++
		goroutines = goroutines && t.goroutines
	}
	updates, commonest := 0, 0
	for _, e := range in.entries {
		if e.Update() {
			updates++
		}
	}
	for _, n := range counts {
		commonest = max(commonest, n)
	}
	share := float64(commonest) / float64(len(samples))
	reordered := all(append(samples, f.got.data), func(v []byte) bool { return sameBytes(v, f.want.data) })
	switch order := counting(samples); {
	case !reordered && all(samples, address.Match):
		return Instance
	case order != nil && c.realClock != "":
		return WallClock
	case order != nil && c.countsDeliveries(in, f.at, order):
		return SharedState
	case order != nil, len(counts) > 1 && periodic(samples):
		return Instance
	case goroutines && (reordered || len(counts) < len(samples)/2):
		return Goroutines
	case reordered:
		return MapOrder
	// Go iterates over a small map from a random one of 8 slots. So there are no more outcomes than entries, and with
	// two entries, one outcome has a share of 7/8.
	case len(counts) > 1 && len(counts) <= updates && share < 0.97 && (len(counts) > 2 || share > 0.65):
		return MapOrder
	}
	return Random
}

func all(values [][]byte, f func([]byte) bool) bool {
	return !slices.ContainsFunc(values, func(v []byte) bool { return !f(v) })
}

// sameBytes reports whether a is a permutation of b.
func sameBytes(a, b []byte) bool {
	var counts [256]int
	for _, x := range a {
		counts[x]++
	}
	for _, x := range b {
		counts[x]--
	}
	return counts == [256]int{}
}

// periodic reports whether the samples repeat with a short period.
func periodic(samples [][]byte) bool {
	for period := 2; period <= min(8, len(samples)/8); period++ {
		if slices.EqualFunc(samples[period:], samples[:len(samples)-period], bytes.Equal) {
			return true
		}
	}
	return false
}

// counting returns an order in which the samples increase strictly, as numbers do in the usual encodings, or nil.
func counting(samples [][]byte) func(a, b []byte) int {
	bigEndian := func(a, b []byte) int { return cmp.Or(len(a)-len(b), bytes.Compare(a, b)) }
	littleEndian := func(a, b []byte) int {
		a, b = bytes.Clone(a), bytes.Clone(b)
		slices.Reverse(a)
		slices.Reverse(b)
		return bigEndian(a, b)
	}
	down := func(a, b []byte) int { return bigEndian(b, a) }
	for _, order := range []func(a, b []byte) int{bigEndian, littleEndian, down} {
		rising := 1
		for rising < len(samples) && order(samples[rising-1], samples[rising]) < 0 {
			rising++
		}
		if rising == len(samples) {
			return order
		}
	}
	return nil
}

// outputs delivers the input to an instance, and returns its outputs apart from those of other instances.
func (s *session) outputs(a *instance, deliver bool) *trace {
	s.trace.order, s.trace.values = nil, map[point]value{}
	n := 0
	for s.stop(a, 0); deliver && n < len(s.in.entries); s.stop(a, n) {
		n = s.step(a, n, s.in.next(n, endOfBatch))
	}
	return &trace{order: s.trace.order, values: s.trace.values}
}

// leaks reports whether the snapshot or the answers of an idle instance change while another instance gets the input.
func (c *checker) leaks(in input) bool {
	leaked := make(chan bool, 1)
	c.run(in, variation{script: func(s *session) {
		idle, busy := s.create(1), s.create(2)
		steady := func() *trace {
			first := s.outputs(idle, false)
			for range 32 {
				if compare(first, s.outputs(idle, false)) != nil {
					return nil
				}
			}
			return first
		}
		before := steady()
		s.outputs(busy, true)
		after := steady()
		leaked <- before != nil && after != nil && compare(before, after) != nil
	}}, nil)
	return len(leaked) > 0 && <-leaked
}

// countsDeliveries reports whether a value that grows from run to run follows the order in which instances get the
// input, rather than the order in which they were created.
func (c *checker) countsDeliveries(in input, at point, order func(a, b []byte) int) bool {
	follows := make(chan bool, 1)
	c.run(in, variation{script: func(s *session) {
		older, newer := s.create(1), s.create(2)
		first := s.outputs(newer, true).values[at].data
		follows <- order(first, s.outputs(older, true).values[at].data) < 0
	}}, nil)
	return len(follows) > 0 && <-follows
}
