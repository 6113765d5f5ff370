package membership_test

import (
	"fmt"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
)

// resigned is that replicas have forgotten an epoch.
func resigned(running config.Cluster, ids ...int) (n reconfig.Notice) {
	for _, id := range ids {
		n.Resigned = append(n.Resigned, reconfig.Resign(key(fmt.Sprint("r", id)), running, id))
	}
	return n
}

// mayReset is a cluster that may begin anew, and the last replica of it.
func mayReset(t *testing.T) (config.Cluster, *subject) {
	t.Helper()
	running := cluster(t, 1, 0)
	running.Reset = config.ResetAutomatic
	return running, newSubject(t, running, func(c *membership.Config) {
		var err error
		if c.Roll, err = reconfig.NewRoll(running, alice); err != nil {
			t.Fatal(err)
		}
	})
}

// TestBeginsAnew: a replica that has forgotten its epoch waits until a quorum has. One that remembers gives up
// when f+k+1 others have forgotten it.
func TestBeginsAnew(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		own, others []int
		forgetful   bool
		ends, begun bool
	}{
		"it has forgotten the epoch alone": {[]int{4}, nil, true, false, false},
		"another one has, too":             {[]int{4}, []int{2}, true, false, false},
		"a quorum has":                     {[]int{4}, []int{2, 3}, true, true, true},
		"it remembers, and one does not":   {nil, []int{2}, false, false, false},
		"it remembers, and two do not":     {nil, []int{2, 3}, false, true, false},
	} {
		running, s := mayReset(t)
		if _, err := s.Hear(1, resigned(running, x.own...)); err != nil {
			t.Fatal(err)
		}
		told := false
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if r.Topic != membership.AskReset || by != "r1" {
				return nil
			}
			told = told || len(r.Notice.Resigned) >= len(x.own)
			return &membership.Answer{Notice: resigned(running, x.others...)}
		}
		self := membership.Self{Connected: 1, Forgetful: x.forgetful}
		out := s.looks(1, self)
		if out.Reset != x.ends || (len(s.changes.After(1)) == 1) != x.begun || !told {
			t.Errorf("%s: it ends %v; %d epochs have begun; others were told %v", name, out.Reset, len(s.changes.After(1)), told)
		}
	}
}

// TestHearsOfItsEpochAlone: a replica tells one that comes from an earlier epoch how that ended, and hears nothing
// of it.
func TestHearsOfItsEpochAlone(t *testing.T) {
	t.Parallel()
	running, s := mayReset(t)
	if known, err := s.Hear(0, resigned(running, 1, 2, 3)); err == nil {
		t.Errorf("it knows how epoch 0 ended: %+v", known)
	}
	if known, err := s.Hear(1, reconfig.Notice{}); err != nil || len(known.Resigned) > 0 {
		t.Errorf("%d replicas have resigned from epoch 1, error %v", len(known.Resigned), err)
	}
	if _, err := s.Hear(1, resigned(running, 1, 2, 3)); err != nil {
		t.Fatal(err)
	}
	if out := s.settle(membership.Self{Connected: 4}); !out.Reset {
		t.Fatal("a quorum has resigned, and the replica goes on")
	}
	next := reconfig.AfterReset(running)
	later := newSubject(t, next, func(c *membership.Config) { c.Changes = s.changes })
	if known, err := later.Hear(1, reconfig.Notice{}); err != nil || len(known.Resigned) != 3 {
		t.Errorf("epoch 1 has ended by %d of 3 resignations, error %v", len(known.Resigned), err)
	}
}
