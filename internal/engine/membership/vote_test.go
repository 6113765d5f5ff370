package membership_test

import (
	"io/fs"
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
)

// TestVotes: a replica votes for what it can go on with. Each finds that out by itself, so that f liars cannot have
// anything else decided.
func TestVotes(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	unknown := func() (reconfig.Operators, error) { return reconfig.Operators{}, fs.ErrNotExist }
	known := func() (reconfig.Operators, error) { return alice, nil }
	stolen := renewal(t, running, 2, "r2 renewed")
	stolen.Change.Renewal.Introduction = renewal(t, running, 2, "r5").Change.Renewal.Introduction
	for name, x := range map[string]struct {
		d         *reconfig.Document
		operators func() (reconfig.Operators, error)
		votes     bool
	}{
		"operators have signed it":       {change(t, running, "alice", nil), known, true},
		"another one has":                {change(t, running, "mallory", nil), known, false},
		"nobody knows who may":           {change(t, running, "alice", nil), unknown, false},
		"a new key":                      {renewal(t, running, 2, "r2 renewed"), known, true},
		"a new key where there are none": {renewalUnder(t, running, reconfig.Operators{}, 2, "r2 renewed"), unknown, true},
		"an operator's key":              {renewal(t, running, 2, "alice"), known, false},
		"a key that it does not have":    {stolen, known, false},
	} {
		c := membership.Config{Cluster: running, Self: 4, Operators: x.operators}
		if err := c.CheckChange(x.d); (err == nil) != x.votes {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestReadyToGoOn: a replica that could not go on in another epoch says so instead of a vote.
func TestReadyToGoOn(t *testing.T) {
	t.Parallel()
	c := membership.Config{Cluster: cluster(t, 1, 0), Self: 4}
	for name, x := range map[string]struct {
		connected int
		doing     membership.State
		ready     bool
	}{
		"it takes part":                     {3, membership.Running, true},
		"it is connected to too few":        {2, membership.Running, false},
		"it has no state":                   {4, membership.Joining, false},
		"it needs a new key itself":         {4, membership.Rekeying, false},
		"it may have forgotten its signing": {4, membership.Confirming, false},
	} {
		if err := c.CheckReady(x.connected, string(x.doing)); (err == nil) != x.ready {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestPauseBetweenRenewals: each new key costs everybody a change of epochs, so a replica gets one every ten
// minutes, unless operators change the cluster.
func TestPauseBetweenRenewals(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	first := renewal(t, running, 2, "r2 renewed")
	after := first.Change.Next
	c := membership.Config{Cluster: after, Self: 4}
	again, another := renewal(t, after, 2, "r5"), renewal(t, after, 3, "r3 renewed")
	var r membership.Renewals
	begun := clock.Instant(time.Hour)
	r.Note(begun, change(t, running, "alice", nil)) // renews nobody
	if err := r.Check(begun, &membership.Config{Cluster: running, Self: 4}, first); err != nil {
		t.Errorf("its first new key: %v", err)
	}
	r.Note(begun, first)
	for name, x := range map[string]struct {
		after time.Duration
		d     *reconfig.Document
		may   bool
	}{
		"the same replica at once":               {time.Second, again, false},
		"the same replica a bit too early":       {membership.RenewalPause - time.Second, again, false},
		"the same replica after ten minutes":     {membership.RenewalPause, again, true},
		"another replica does not wait for that": {time.Second, another, true},
	} {
		if err := r.Check(begun.Add(x.after), &c, x.d); (err == nil) != x.may {
			t.Errorf("%s: %v", name, err)
		}
	}
	r.Note(begun, another)
	r.Note(begun, &reconfig.Document{Change: reconfig.Change{Reset: &reconfig.Reset{}}})
	if r.Check(begun, &c, again) == nil {
		t.Error("an epoch that needs no operator has ended the pause")
	}
	r.Note(begun, change(t, running, "alice", nil))
	if err := r.Check(begun, &c, again); err != nil {
		t.Errorf("after an operator's change: %v", err)
	}
}
