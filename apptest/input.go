package apptest

import (
	"bytes"
	"crypto/sha256"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/feature"
)

// boundary is the largest unit that ends with a record. Each unit also ends the smaller ones.
type boundary int

const (
	endOfRecord boundary = iota
	endOfOrdinal
	endOfBatch // queries are asked here
	checkpoint // a snapshot is taken here
	endOfEpoch // no batch extends past this
)

// entry is a record of an input.
type entry struct {
	app.Record
	version int // application version
	end     boundary
	source  int // index in the input before shrinking
}

// input is a stream of records, and the queries to ask after each batch.
type input struct {
	entries []entry
	queries []string
	version int // application version before the first record
}

// next returns the index after the first boundary of at least the given size, from index i on.
func (in input) next(i int, size boundary) int {
	for in.entries[i].end < size {
		i++
	}
	return i + 1
}

// boundaryAt returns the boundary after n records. The start of the stream counts as a checkpoint.
func (in input) boundaryAt(n int) boundary {
	if n == 0 {
		return checkpoint
	}
	return in.entries[n-1].end
}

// number makes the entries a valid stream: epochs, ordinals and each client's sequence numbers have no gaps, and a
// no-op is alone in its ordinal.
func (in input) number() {
	epoch, ordinal, first, seqs := uint32(1), uint64(1), 0, map[[32]byte]uint64{}
	for i := range in.entries {
		e := &in.entries[i]
		switch {
		case i == len(in.entries)-1 || in.entries[i+1].version != e.version || in.entries[i+1].Rules != e.Rules:
			e.end = endOfEpoch
		case !e.Update() || in.entries[i+1].NoOp() || in.entries[i+1].Time != e.Time:
			e.end = max(e.end, endOfOrdinal)
		}
		if e.Update() {
			seqs[e.Client]++
			e.Seq = seqs[e.Client]
		}
		e.Epoch, e.Ordinal, e.Index = epoch, ordinal, uint32(i-first+1)
		if e.end >= endOfOrdinal {
			for ; first <= i; first++ {
				in.entries[first].Total = e.Index
			}
			ordinal++
		}
		if e.end == endOfEpoch {
			epoch++
		}
	}
}

// without returns the input without the entries from i to j. Their boundaries move to the preceding entry.
func (in input) without(i, j int) input {
	entries := slices.Concat(in.entries[:i], in.entries[j:])
	if i > 0 {
		for _, e := range in.entries[i:j] {
			entries[i-1].end = max(entries[i-1].end, e.end)
		}
	}
	in.entries = entries
	in.number()
	return in
}

// thin removes checkpoints, so that about count remain.
func (in input) thin(count int) {
	var at []int
	for i, e := range in.entries {
		if e.end == checkpoint {
			at = append(at, i)
		}
	}
	for n, i := range at {
		if (n+1)%(len(at)/count+1) != 0 {
			in.entries[i].end = endOfBatch
		}
	}
}

// records returns a deep copy of the records from i to j.
func (in input) records(i, j int) []app.Record {
	batch := make([]app.Record, 0, j-i)
	for _, e := range in.entries[i:j] {
		e.Payload = slices.Clip(bytes.Clone(e.Payload))
		batch = append(batch, e.Record)
	}
	return batch
}

// streamStart is the time of the first record, and the wall clock of the reference run.
var streamStart = time.Date(2030, time.March, 14, 9, 26, 53, 589793238, time.UTC)

const (
	maxQueries   = 128 // queries that are asked after each batch
	maxMalformed = 400 // malformed payloads in a stream
)

// generator makes the inputs from the options.
type generator struct {
	Options
	random         *rand.Rand
	versions       []int // one for each epoch
	transferPoints bool
	callers        [][32]byte // each of them submits every query after the last update
	asked          int
}

func newGenerator(o Options, versions []int, transferPoints bool) *generator {
	g := &generator{Options: o, random: rand.New(rand.NewPCG(o.Seed, 0)), versions: versions,
		transferPoints: transferPoints}
	if o.RaiseRules && versions[0] != versions[1] { // the raise gets an epoch of its own
		g.versions = slices.Insert(slices.Clone(versions), 0, versions[0])
	}
	for i := byte(0); len(o.Clients) == 0 && i < 4; i++ {
		g.Clients = append(g.Clients, sha256.Sum256([]byte{i}))
	}
	g.Queries = slices.Clone(o.Queries)
	for i := 0; o.Query != nil && i < 24; i++ {
		g.Queries = append(g.Queries, string(o.Query(g.random)))
	}
	g.Queries = distinct(g.Queries)
	return g
}

func pick[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }

func distinct(all []string) []string {
	seen := map[string]bool{}
	return slices.DeleteFunc(slices.Clone(all), func(s string) (again bool) {
		again, seen[s] = seen[s], true
		return again
	})
}

// updates returns the user's list, followed by random updates up to count.
func (g *generator) updates(count int) []string {
	all := slices.Clone(g.Updates)
	for len(all) < count {
		if g.Update != nil && (len(g.Updates) == 0 || g.random.IntN(4) > 0) {
			all = append(all, string(g.Update(g.random)))
		} else {
			all = append(all, pick(g.random, g.Updates))
		}
	}
	return all
}

// steps are the intervals between ordinals.
var steps = []time.Duration{0, 0, time.Microsecond, 3 * time.Millisecond, 20 * time.Millisecond, 170 * time.Millisecond,
	700 * time.Millisecond, 2 * time.Second, 11 * time.Second, 3 * time.Minute}

// stream arranges updates into ordinals and about the given number of batches, among no-ops, transfer points and
// queries that are delivered as updates. It has at least two epochs.
func (g *generator) stream(updates, queries []string, batches int) input {
	in := input{queries: queries, version: g.versions[0]}
	r, now, epoch, batch := g.random, streamStart, 0, 0
	add := func(record app.Record, end boundary) {
		record.Time, record.Rules = now.UnixNano(), feature.Newest
		if g.RaiseRules && epoch == 0 {
			record.Rules = feature.Unrecorded
		}
		in.entries = append(in.entries, entry{record, g.versions[epoch], end, len(in.entries)})
	}
	update := func(payload string) app.Record {
		return app.Record{Origin: 1 + r.IntN(4), Client: pick(r, g.Clients), Payload: []byte(payload)}
	}
	for done, turn := 0, 0; done < len(updates); turn++ {
		size := 1
		if turn%3 != 1 { // Query is compared with Deliver only for single updates at an unchanged time
			if now = now.Add(pick(r, steps)); r.IntN(40) == 0 {
				now = now.Add(25 * time.Hour)
			}
			size = min(pick(r, []int{1, 2, 2, 4}), len(updates)-done)
		}
		for _, payload := range updates[done : done+size] {
			add(update(payload), endOfRecord)
		}
		done += size
		in.entries[len(in.entries)-1].end = endOfOrdinal
		reads := pick(r, []int{0, 0, 0, 1, 2})
		if turn == 0 || done == len(updates) { // each query meets a small and a large state
			reads = maxQueries
		}
		for range min(reads, len(g.Queries)) {
			add(update(g.Queries[g.asked%len(g.Queries)]), endOfOrdinal)
			g.asked++
		}
		for i := 0; done == len(updates) && i < len(g.callers); i++ {
			for _, query := range g.queries(nil, 0) {
				add(app.Record{Origin: 1, Client: g.callers[i], Payload: []byte(query)}, endOfOrdinal)
			}
		}
		if g.transferPoints && r.IntN(25) == 0 {
			add(app.Record{Origin: 1 + r.IntN(4)}, endOfOrdinal)
		}
		for r.IntN(6) == 0 {
			now = now.Add(pick(r, steps))
			add(app.Record{}, endOfOrdinal)
		}
		switch last := &in.entries[len(in.entries)-1]; {
		case epoch+1 < len(g.versions) && done*len(g.versions) >= (epoch+1)*len(updates):
			last.end = endOfEpoch
			epoch++
		case r.IntN(len(updates)) < batches*size:
			if last.end, batch = endOfBatch, batch+1; batch%3 == 0 {
				last.end = checkpoint
			}
		}
	}
	in.entries[len(in.entries)-1].end = endOfEpoch // the state is compared before it expires
	for _, idle := range idleTimes {
		now = now.Add(idle)
		add(app.Record{}, endOfBatch)
	}
	in.number()
	return in
}

// idleTimes are the intervals between the ticks that end a stream, so that the application's entries expire.
var idleTimes = []time.Duration{time.Hour, 40 * day, 11 * year}

// queries returns the user's queries, and some of the other payloads, which Query must refuse or treat as reads.
func (g *generator) queries(others []string, count int) []string {
	all := slices.Clone(g.Queries[:min(len(g.Queries), maxQueries)])
	return distinct(append(all, others[:min(len(others), count)]...))
}

var (
	numbers = regexp.MustCompile(`\d+`)
	words   = regexp.MustCompile(`\w+`)
)

// malformed returns payloads that an application must reject or accept without harm. Most are damaged copies of valid
// ones. Truncations come first, because they find the most common mistakes.
func (g *generator) malformed(valid []string) []string {
	valid = distinct(slices.Concat(g.Queries, valid))
	g.random.Shuffle(len(valid), func(i, j int) { valid[i], valid[j] = valid[j], valid[i] })
	var short, other []string
	for _, v := range valid[:min(len(valid), 64)] {
		for _, at := range words.FindAllStringIndex(v, 8) {
			short = append(short, v[:at[0]], v[:at[1]])
			other = append(other, v[:at[0]]+v[at[1]:], v[:at[0]]+"x"+v[at[1]:], v[:at[1]]+"\xff"+v[at[1]:])
		}
		for _, at := range numbers.FindAllStringIndex(v, 4) {
			for _, n := range []string{"0", "-1", "9223372036854775807", "99999999999999999999"} {
				other = append(other, v[:at[0]]+n+v[at[1]:])
			}
		}
		for i := range min(len(v), 12) {
			short = append(short, v[:i], v[:len(v)-1-i])
			other = append(other, v[:i]+pick(g.random, []string{"\x00", "\x7f", "\xff", "\n"})+v[i+1:])
		}
		other = append(other, v+v, v+" "+v)
	}
	short, other = distinct(short), distinct(other)
	slices.SortStableFunc(short, func(a, b string) int { return len(a) - len(b) })
	g.random.Shuffle(len(other), func(i, j int) { other[i], other[j] = other[j], other[i] })
	all := slices.Concat([]string{"", " ", "\x00", "\xff", "null", "{}", "[]", strings.Repeat("\xff", 64),
		valid[0] + strings.Repeat("a", 4<<10)}, short[:min(len(short), maxMalformed/2)], other)
	all = slices.DeleteFunc(distinct(withTwins(all)), func(s string) bool {
		return len(s) > g.UpdateBytes || slices.Contains(valid, s)
	})
	return all[:min(len(all), maxMalformed)]
}

// withTwins follows each payload that is not UTF-8 with one that differs only in the invalid byte. A lossy encoding,
// such as JSON, merges the two. For one alone, it writes the same snapshot again after Restore.
func withTwins(payloads []string) (all []string) {
	for _, p := range payloads {
		all = append(all, p, strings.ReplaceAll(p, "\xff", "\xfe"))
	}
	return all
}

// maxLarge is the number of valid payloads that are enlarged.
const maxLarge = 12

// large returns payloads of the largest size. Most are valid ones with one enlarged word, such as a key or a value.
// Kinds of updates that have not been enlarged yet come first.
func (g *generator) large(valid []string) []string {
	var first, rest []string
	seen := map[string]bool{}
	for _, v := range valid {
		for _, at := range append(words.FindAllStringIndex(v, 8), []int{len(v), len(v)}) {
			shape := numbers.ReplaceAllString(v[:at[1]], "")
			to := &first
			if seen[shape] || at[0] == 0 && at[1] < len(v) { // the first word is usually the command
				to = &rest
			}
			if seen[shape] = true; len(*to) < maxLarge && len(v) < g.UpdateBytes {
				*to = append(*to, v[:at[1]]+strings.Repeat("a", g.UpdateBytes-len(v))+v[at[1]:])
			}
		}
	}
	all := distinct(append(first, rest...))
	return append(all[:min(len(all), maxLarge)], strings.Repeat("a", g.UpdateBytes))
}
