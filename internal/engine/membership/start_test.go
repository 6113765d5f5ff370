package membership_test

import (
	"testing"

	"github.com/primebft/prime/internal/engine/membership"
)

// TestWay: a replica that has forgotten what it signed in an epoch signs nothing more there, however often it is
// started.
func TestWay(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		found membership.Found
		want  membership.Way
	}{
		"it needs no new key": {membership.Found{Epoch: 3, Started: true, Speaks: true}, membership.TakesPart},
		"it has forgotten this epoch": {membership.Found{Epoch: 3, Promised: true, Forgot: 3, Started: true, Speaks: true},
			membership.NeedsKey},
		"it has forgotten an earlier epoch": {membership.Found{Epoch: 4, Promised: true, Forgot: 3, Speaks: true},
			membership.AsksAfresh},
		"… and has no key for this one": {membership.Found{Epoch: 4, Promised: true, Forgot: 3}, membership.NeedsKey},
		"its key may be known":          {membership.Found{Epoch: 4, Promised: true, Speaks: true}, membership.NeedsKey},
		"its log may be there again": {membership.Found{Epoch: 3, Promised: true, OnlyLog: true, Forgot: 3, Started: true,
			Speaks: true}, membership.TriesLog},
		"its log is still not there": {membership.Found{Epoch: 3, Promised: true, OnlyLog: true, Forgot: 3, Started: true,
			Speaks: true, Log: membership.LogNothing}, membership.NeedsKey},
		"the key that it was promised may have signed": {membership.Found{Epoch: 3, Promised: true, Forgot: 3,
			Started: true, Speaks: true, Copied: true}, membership.NeedsOther},
	} {
		if way := x.found.Way(); way != x.want {
			t.Errorf("%s: way %d, want %d", name, way, x.want)
		}
	}
}

// TestUnusableLogs: a replica tries its log without what is damaged, and then without all of it. Before it does, its
// folder has to say that it needs a new key.
func TestUnusableLogs(t *testing.T) {
	t.Parallel()
	const untried, part, nothing = membership.LogUntried, membership.LogPart, membership.LogNothing
	type result struct {
		then      membership.Log
		notes, ok bool
	}
	for name, x := range map[string]struct {
		log                   membership.Log
		lost, damaged, speaks bool
		want                  result
	}{
		"the log is gone":                    {untried, true, false, true, result{nothing, true, true}},
		"a part is there":                    {untried, true, true, true, result{part, true, true}},
		"a part is there, and no key for it": {untried, true, true, false, result{nothing, true, true}},
		"that part is of no use":             {part, true, true, true, result{nothing, false, true}},
		"something else is wrong":            {untried, false, true, true, result{untried, false, false}},
		"there is no log to do without":      {nothing, true, false, true, result{nothing, false, false}},
	} {
		then, notes, ok := x.log.Unusable(x.lost, x.damaged, x.speaks)
		if got := (result{then, notes, ok}); got != x.want {
			t.Errorf("%s: %+v, want %+v", name, got, x.want)
		}
	}
}
