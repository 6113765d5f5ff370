package matrix

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the generated tables")

// pair is two values of different dimensions.
type pair [2]value

func allPairs() (all []pair) {
	for i, dimension := range dimensions {
		for _, a := range dimension {
			for _, b := range slices.Concat(dimensions[i+1:]...) {
				all = append(all, pair{a, b})
			}
		}
	}
	return all
}

func allSetups() (all []setup) {
	for _, storage := range dimensions[0] {
		for _, transport := range dimensions[1] {
			for _, application := range dimensions[2] {
				for _, port := range dimensions[3] {
					all = append(all, setup{storage, transport, application, port})
				}
			}
		}
	}
	return all
}

// in selects the setups that have both values.
func (p pair) in(setups []setup) []setup {
	return slices.DeleteFunc(slices.Clone(setups), func(s setup) bool { return !s.has(p[0]) || !s.has(p[1]) })
}

func worksAtAny(op operation, setups []setup) bool {
	return slices.ContainsFunc(setups, func(s setup) bool { return s.limit(op) == nil })
}

// tested lists the setups with which TestMatrix tries an operation.
func tested(op operation) (all []setup) {
	for _, l := range layouts {
		if op != follow || l.canReconfigure() {
			all = append(all, l...)
		}
	}
	return all
}

// TestEveryPairIsCovered: the clusters of TestMatrix contain every pair of values, and provoke every refusal. If an
// operation can work with a pair, they have a replica with that pair at which it does: a refusal that a third value
// causes does not count as coverage.
func TestEveryPairIsCovered(t *testing.T) {
	for _, p := range allPairs() {
		if len(p.in(tested(restart))) == 0 {
			t.Errorf("no replica has %q", p)
		}
		for _, op := range operations {
			if worksAtAny(op, p.in(allSetups())) && !worksAtAny(op, p.in(tested(op))) {
				t.Errorf("%s can work with %q, but does at no replica", op, p)
			}
		}
	}
	for i, l := range limits {
		if !slices.ContainsFunc(tested(l.operation), func(s setup) bool { return s.limit(l.operation) == &limits[i] }) {
			t.Errorf("no replica refuses %s because it is %s", l.operation, l.who)
		}
	}
}

// TestTablesAreCurrent: the table of pairs, and the refusals that the manual's configuration page includes, are those
// that TestMatrix asserts.
func TestTablesAreCurrent(t *testing.T) {
	for name, want := range map[string]string{
		"test/matrix/testdata/pairs.txt": pairTable(),
		"config/testdata/refusals.txt":   limitTable(),
	} {
		file := filepath.Join(root, name)
		if *rewrite {
			must(t, os.WriteFile(file, []byte(want), 0o644))
		}
		got, err := os.ReadFile(file)
		must(t, err)
		if string(got) != want {
			t.Errorf("%s is out of date; run this test with -rewrite. It should have:\n%s", name, want)
		}
	}
}

func row(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

func header(cells ...string) string {
	return row(cells...) + strings.Repeat("|---", len(cells)) + "|\n"
}

// pairTable has a cell for each pair, with the operations that can work with it.
func pairTable() string {
	columns, titles := slices.Concat(dimensions[0], dimensions[1], dimensions[3]), []string{""}
	for _, v := range columns {
		titles = append(titles, string(v))
	}
	table := header(titles...)
	for _, a := range slices.Concat(dimensions[0], dimensions[1], dimensions[2]) {
		cells := []string{"**" + string(a) + "**"}
		for _, b := range columns {
			cells = append(cells, pair{a, b}.cell())
		}
		table += row(cells...)
	}
	return table
}

func (p pair) cell() string {
	setups := p.in(allSetups())
	if len(setups) == 0 || p[0] == p[1] {
		return ""
	}
	var working []string
	for _, op := range operations {
		if worksAtAny(op, setups) {
			working = append(working, string(op))
		}
	}
	if len(working) == len(operations) {
		return "all"
	}
	return cmp.Or(strings.Join(working, ", "), "none")
}

// limitTable has one row for the operations that the same replicas refuse in the same way.
func limitTable() string {
	table := header("replica", "cannot", "the error contains", "remedy")
	for i, l := range limits {
		same := func(m limit) bool { return m.who == l.who && m.reason == l.reason && m.remedy == l.remedy }
		if slices.IndexFunc(limits, same) < i {
			continue
		}
		var refused []string
		for _, m := range limits {
			if same(m) {
				refused = append(refused, verbs[m.operation])
			}
		}
		table += row(l.who, strings.Join(refused, " or "), "`"+l.reason+"`", l.remedy)
	}
	return table
}

var verbs = map[operation]string{
	restart: "restart", vote: "vote", follow: "enter the next epoch", rotate: "rotate its key",
}
