package scenario

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/bench/stall"
	"github.com/primebft/prime/internal/proto/group"
)

// overNetwork are the rules of a cluster of four at two sites with two nodes each.
func overNetwork() Rules {
	r := rules()
	r.Network = &Network{Nodes: []int{1, 2, 3, 4},
		Sites: map[string]NetworkSite{
			"east": {[]int{1, 2}, []int{1, 3}}, "west": {[]int{3, 4}, []int{2, 4}},
		},
		Attack: func(what string) error {
			if what != "black-hole" {
				return errors.New("no such attack on a node")
			}
			return nil
		}}
	return r
}

// TestParseNetwork: nodes and sites can be named where replicas can, and replicas still are.
func TestParseNetwork(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]Event{
		"kill n3":                 {Verb: Kill, Nodes: []int{3}},
		"attack n1,n2 black-hole": {Verb: Attack, Nodes: []int{1, 2}, What: "black-hole"},
		"attack n1 none":          {Verb: Attack, Nodes: []int{1}, What: NoAttack},
		"link n1<>all loss=0.1": {Verb: Link, Nodes: []int{1}, OtherNodes: []int{1, 2, 3, 4}, Both: true,
			What: "loss=0.1"},
		"partition west": {Verb: Partition, Groups: []Targets{{{ID: 2}, {ID: 4}}},
			Apart: [][]int{{3, 4}, {1, 2}}},
		"partition r2":    {Verb: Partition, Groups: []Targets{{{ID: 2}}}},
		"attack r1 delay": {Verb: Attack, Who: one(Target{ID: 1}), What: "delay"},
		"restart r1":      {Verb: Restart, Who: one(Target{ID: 1})},
	} {
		got, err := Parse("x", "at 1s "+text, false, overNetwork())
		want.At, want.Text = time.Second, text
		if err != nil || !reflect.DeepEqual(got, []Event{want}) {
			t.Errorf("%s:\ngot  %+v, %v\nwant %+v", text, got, err, want)
		}
	}
	for text, says := range map[string]string{
		"kill n5": "n5", "kill n1 n2": "one list", "attack n1 delay": "no such attack on a node",
		"attack n1":       "an attack",
		"link n1>r2 down": "r2", "link n1>n2 fast": "fast", "partition east|r2": "only sites",
		"partition east|east": "two groups",
	} {
		if _, err := Parse("x", "at 1s "+text, false, overNetwork()); err == nil ||
			!strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v, want %q in it", text, err, says)
		}
	}
	if _, err := Parse("x", "at 1s kill n1", false, rules()); err == nil {
		t.Error("there is no overlay network, and n1 is a node")
	}
}

// TestSteady: updates count from the last event on, but for those whose replica was away.
func TestSteady(t *testing.T) {
	t.Parallel()
	const s = int64(time.Second)
	l := &Log{Group: group.MustNew(1, 0), Window: stall.Span{From: 0, To: 10 * s}, Happened: []Happened{
		{Event: Event{Verb: Kill}, At: s, Replicas: []int{2}}, {Event: Event{Verb: Attack, Nodes: []int{1}},
			At: 2 * s},
	}}
	if got := l.steady(); got != nil {
		t.Errorf("without updates: %+v", got)
	}
	for _, x := range []struct {
		home     int
		from, to int64
	}{{1, s, s + s/2}, {1, 2*s - s/10, 3 * s}, {1, 3 * s, 3*s + s/10}, {3, 4 * s, 4*s + 3*s/10}, {2, 3 * s,
		8 * s}, {1, 9 * s, 11 * s}} {
		l.Samples = append(l.Samples, NewSample(x.home, x.from, x.to))
	}
	got := l.steady()
	if got == nil || got.Updates != 2 || got.FromS != 2 || got.MeanMS < 199 || got.MeanMS > 201 ||
		got.MaxMS < 299 || got.MaxMS > 301 {
		t.Errorf("%+v", got)
	}
}
