package apptest

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"
)

// output is a kind of value that all replicas must agree on.
type output int

const (
	result output = iota
	snapshot
	answer
)

// point identifies a value, so that runs of the same input can be compared.
type point struct {
	records int // number of records up to here
	output  output
	query   string
	caller  [32]byte // of the query
}

// value is an output of the application.
type value struct {
	data    []byte
	refused bool    // Query returned ok = false
	shared  *buffer // set if a later result of the same batch began at the same address
}

// buffer is the history of an address at which results began.
type buffer struct {
	content []byte
	batches int
	changed bool
}

// mutable reports whether the address may be something else than a constant result.
func (b *buffer) mutable() bool { return b != nil && (b.changed || b.batches == 1) }

func (v value) equal(w value) bool { return v.refused == w.refused && bytes.Equal(v.data, w.data) }

func (v value) quote(offset int) string {
	if v.refused {
		return "ok = false"
	}
	return quote(v.data, offset)
}

// trace is the outcome of one run.
type trace struct {
	order   []point
	values  map[point]value
	fault   *finding // the failure that ended the run
	buffers map[*byte]*buffer

	notChecked   []string
	traits       traits
	longestPause time.Duration // limit on pauses, if the application's timers made them slow
	goroutines   bool          // goroutines were created during Deliver, perhaps by another test
}

func (t *trace) add(at point, v value) {
	if _, again := t.values[at]; !again {
		t.order = append(t.order, at)
	}
	t.values[at] = v
}

// copyResults copies the results of one batch.
func (t *trace) copyResults(results [][]byte) []value {
	values, later := make([]value, len(results)), map[*byte]*buffer{}
	for i, r := range slices.Backward(results) {
		if values[i].data = bytes.Clone(r); len(r) == 0 {
			continue
		}
		if values[i].shared = later[&r[0]]; values[i].shared != nil {
			continue
		}
		b := cmp.Or(t.buffers[&r[0]], &buffer{content: values[i].data})
		b.batches, b.changed = b.batches+1, b.changed || !bytes.Equal(b.content, r)
		t.buffers[&r[0]], later[&r[0]] = b, b
	}
	return values
}

// snapshotAt returns the snapshot after n records, if there is one.
func (t *trace) snapshotAt(n int) ([]byte, bool) {
	v, ok := t.values[point{records: n, output: snapshot}]
	return v.data, ok
}

// finding is a difference between two runs, or a failure in one.
type finding struct {
	cause     Cause // empty if it follows from the experiment
	at        point
	what      string // empty for a difference
	want, got value
	stack     string
	inBatch   bool // the failure concerns an unknown record of the batch that ends at this point
}

// compare returns the first value of got that differs from the reference, or else the failure of got, or nil. Values
// that only one of the runs has are ignored.
func compare(reference, got *trace) *finding {
	for _, at := range reference.order {
		want := reference.values[at]
		if v, ok := got.values[at]; ok && !v.equal(want) {
			f := &finding{at: at, want: want, got: v}
			if v.shared.mutable() || want.shared.mutable() {
				f.cause = ResultBuffer
			}
			return f
		}
	}
	return got.fault
}

// describe says where and how the run of an input went wrong.
func (f *finding) describe(in input) string {
	place := "before the first record"
	if n := f.at.records; n > 0 {
		place = "after " + describe(in.entries[n-1].Record)
		if f.inBatch || f.what == "" && f.at.output == result {
			place = "at " + describe(in.entries[n-1].Record)
		}
	}
	if f.what != "" {
		return place + ", " + f.what
	}
	offset := 0
	for offset < min(len(f.want.data), len(f.got.data)) && f.want.data[offset] == f.got.data[offset] {
		offset++
	}
	name := [...]string{"the result", "the snapshot", "the answer to " + quote([]byte(f.at.query), 0)}[f.at.output]
	return fmt.Sprintf("%s, %s is %s instead of %s", place, name, f.got.quote(offset), f.want.quote(offset))
}
