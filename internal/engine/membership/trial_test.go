package membership_test

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	. "github.com/primebft/prime/internal/engine/membership"
)

// trialKey returns the key of the machine with a number.
func trialKey(machine int) Digest { return Digest(bytes.Repeat([]byte{byte(machine)}, 32)) }

// trialCluster returns a configuration whose replicas are the machines, in order.
func trialCluster(epoch uint32, machines []int) config.Cluster {
	c := config.Cluster{Epoch: epoch, F: (len(machines) - 1) / 3, K: (len(machines) - 1) % 3 / 2}
	for i, machine := range machines {
		key := trialKey(machine)
		c.Replicas = append(c.Replicas, config.Replica{ID: i + 1, PublicKey: key[:]})
	}
	return c
}

// trialOf returns the trial of a machine for a change from the machines 1 to n. Those above n are new members.
func trialOf(machine, n int, next []int, absent ...int) *Trial {
	running := trialCluster(1, []int{1, 2, 3, 4, 5, 6, 7}[:n])
	t := &Trial{Running: &running, ID: machine, Self: slices.Index(next, machine) + 1, Direct: true, Snapshots: true,
		Change: &reconfig.Document{Change: reconfig.Change{Next: trialCluster(2, next), Absent: absent}}}
	if machine > n {
		t.Running, t.ID, t.Joining = &t.Change.Change.Next, t.Self, true
	}
	return t
}

func edited(t *Trial, edit func(*Trial)) *Trial {
	edit(t)
	return t
}

func rotate(t *Trial) { t.Change.Change.Renewal = &reconfig.Renewal{} }

func TestTrialChecks(t *testing.T) {
	same, replaced, first := []int{1, 2, 3, 4}, []int{1, 2, 3, 9}, []int{9, 2, 3, 4}
	names := []string{"", "listen", "resolve", "overlay", "reach", "checkpoint", "space", "connect", "room", "restore"}
	remains := func(paths string) string { return "listen resolve " + paths + " checkpoint space" }
	for name, c := range map[string]struct {
		trial *Trial
		want  string
	}{
		"a setting":  {trialOf(1, 4, same), "listen resolve checkpoint space"},
		"removed":    {trialOf(4, 4, replaced), "checkpoint space"},
		"new member": {trialOf(1, 4, replaced), remains("reach 2 of [2 3 4]")},
		"absent":     {trialOf(1, 4, replaced, 3), remains("reach 2 of [2 4]")},
		// The change names the old r4, so the new r4 is dialed.
		"absent and replaced":   {trialOf(1, 4, replaced, 4), remains("reach 2 of [2 3 4]")},
		"absent and renumbered": {trialOf(2, 4, []int{2, 3, 4, 9}, 3), remains("reach 2 of [3 4]")},
		"six":                   {trialOf(1, 4, []int{1, 2, 3, 4, 8, 9}), remains("reach 3 of [2 3 4 5 6]")},
		"seven":                 {trialOf(2, 6, []int{1, 2, 3, 4, 5, 6, 9}, 1), remains("reach 4 of [3 4 5 6 7]")},
		"moved": {edited(trialOf(1, 4, same), func(t *Trial) { t.Moved = []int{1} }),
			remains("reach 2 of [2 3 4]")},
		"dropped host": {edited(trialOf(1, 4, same), func(t *Trial) { t.DropsHost = true }),
			remains("reach 2 of [2 3 4]")},
		"overlay": {edited(trialOf(1, 4, replaced), func(t *Trial) { t.Overlay = true }),
			remains("overlay reach 2 of [2 3 4]")},
		"overlay, same paths": {edited(trialOf(1, 4, same), func(t *Trial) { t.Overlay = true }),
			"listen resolve checkpoint space"},
		"key rotation":        {edited(trialOf(1, 4, replaced), rotate), "checkpoint space"},
		"joins last":          {trialOf(9, 4, replaced), "room restore"},
		"joins first":         {trialOf(9, 4, first), "connect 2 of [2 3 4] room restore"},
		"joins beside absent": {trialOf(9, 4, []int{1, 2, 9, 4}, 1), "connect 1 of [1 4] room restore"},
		"joins an overlay":    {edited(trialOf(9, 4, first), func(t *Trial) { t.Overlay = true }), "room restore"},
		"joins without links": {edited(trialOf(9, 4, first), func(t *Trial) { t.Direct = false }), "room restore"},
		"has joined":          {edited(trialOf(9, 4, first), func(t *Trial) { t.HasState = true }), ""},
	} {
		var got []string
		for _, check := range c.trial.Checks() {
			got = append(got, names[check.Op])
			var ids []int
			for _, r := range check.Peers {
				ids = append(ids, r.ID)
			}
			if ids != nil {
				got = append(got, fmt.Sprint(check.Needed, " of ", ids))
			}
		}
		if text := strings.Join(got, " "); text != c.want {
			t.Errorf("%s: got %q, want %q", name, text, c.want)
		}
	}
}

// perform runs a trial in which one operation fails, for the peers in down if it has peers. Each check takes 10 s.
func perform(t *Trial, op Op, err error, down ...int) TrialVerdict {
	var results []TrialResult
	for _, c := range t.Checks() {
		if t.Judge(results).Passed {
			panic("a trial has passed before its last check")
		}
		r := TrialResult{TrialCheck: c, Failed: make([]error, len(c.Peers)), Bytes: 40 << 20, Took: 10 * time.Second}
		if c.Op == OpCheckpoint || c.Op == OpRestore {
			r.Waited = time.Second
		}
		if c.Op == op {
			r.Err = err
		}
		for i, peer := range c.Peers {
			if slices.Contains(down, peer.ID) {
				r.Failed[i] = fmt.Errorf("r%d is down", peer.ID)
			}
		}
		results = append(results, r)
		if t.Judge(results).Refusal != nil {
			break
		}
	}
	return t.Judge(results)
}

func TestTrialRefusals(t *testing.T) {
	const cannotRun, cause = "r2 could not run epoch 2: ", FetchError("cause")
	const cannotJoin, cannotRead = reconfig.CannotJoin, reconfig.CannotRead
	voter, joiner := trialOf(2, 4, []int{2, 3, 4, 9}), trialOf(9, 4, []int{9, 2, 3, 4})
	both, overlay, stateless := *voter, *voter, *joiner
	both.Overlay, overlay.Overlay, overlay.Direct, stateless.Snapshots = true, true, false, false
	for name, c := range map[string]struct {
		got    TrialVerdict
		want   string
		waited time.Duration // in seconds
	}{
		"voter":             {perform(voter, 0, nil), "", 31},
		"listen":            {perform(voter, OpListen, cause), cannotRun + "cause", 10},
		"resolve":           {perform(voter, OpResolve, cause), cannotRun + "cause", 20},
		"overlay":           {perform(&overlay, OpOverlay, cause), cannotRun + "cause", 30},
		"overlay and links": {perform(&both, OpOverlay, cause), "", 41},
		"one peer":          {perform(voter, 0, nil, 4), "", 31},
		"two peers": {perform(voter, 0, nil, 2, 4), cannotRun + "it would reach fewer than 3 replicas; r2 is down; " +
			"r4 is down; correct the addresses, node.toml or the firewall", 30},
		"checkpoint":      {perform(voter, OpCheckpoint, cause), "cause", 31},
		"space":           {perform(voter, OpSpace, cause), "cause", 31},
		"joiner":          {perform(joiner, 0, nil), "", 1},
		"one unconnected": {perform(joiner, 0, nil, 3), "", 1},
		"two unconnected": {perform(joiner, 0, nil, 3, 4), cannotJoin + ": r3 is down; r4 is down: it would not " +
			"reach a quorum; open its peers' firewalls for its address, and move peers in a change of their own", 10},
		"room": {perform(joiner, OpRoom, cause),
			cannotJoin + ", which needs 40.0 MiB: cause; free up space, or raise the quota", 0},
		"restore":               {perform(joiner, OpRestore, cause), cannotJoin + ": cause", 1},
		"nothing to restore":    {perform(joiner, OpRestore, ErrNothingToRestore), "", 1},
		"no checkpoint":         {perform(joiner, OpRestore, ErrNoCheckpoint), cannotRead, 30},
		"denied":                {perform(joiner, OpRestore, ErrDenied), cannotRead, 30},
		"no snapshots":          {perform(&stateless, OpRestore, ErrNoCheckpoint), "", 1},
		"no snapshots, no read": {perform(&stateless, OpRestore, ErrDenied), cannotRead, 30},
	} {
		text := ""
		if c.got.Refusal != nil {
			text = c.got.Refusal.Error()
		}
		if text != c.want || c.got.Passed != (c.want == "") || c.got.Waited != c.waited*time.Second {
			t.Errorf("%s: got %+v, want %q after waiting %d s", name, c.got, c.want, c.waited)
		}
	}
}

func TestTrialFindings(t *testing.T) {
	six, full := trialOf(1, 4, []int{1, 2, 3, 4, 8, 9}), errors.New("no space")
	rotation := edited(trialOf(1, 4, []int{1, 2, 3, 9}), rotate)
	added := []Digest{trialKey(8), trialKey(9)}
	for name, c := range map[string]struct{ got, want TrialVerdict }{
		"passed": {perform(six, 0, nil, 2, 6),
			TrialVerdict{Passed: true, Dialed: true, Unreached: added[1:], Tried: 32 << 20, Guests: added}},
		"too few":      {perform(six, 0, nil, 2, 5, 6), TrialVerdict{Dialed: true, Unreached: added}},
		"no space":     {perform(six, OpSpace, full), TrialVerdict{Dialed: true}},
		"not dialed":   {perform(six, OpResolve, full), TrialVerdict{}},
		"key rotation": {perform(rotation, 0, nil), TrialVerdict{Passed: true, Tried: 32 << 20}},
		"new member":   {perform(trialOf(9, 4, []int{9, 2, 3, 4}), 0, nil, 2), TrialVerdict{Passed: true}},
	} {
		c.got.Refusal, c.got.Waited = nil, 0
		if fmt.Sprint(c.got) != fmt.Sprint(c.want) {
			t.Errorf("%s: got %+v, want %+v", name, c.got, c.want)
		}
	}
}

func TestTrialRoom(t *testing.T) {
	four, seven := trialOf(9, 4, []int{1, 2, 3, 9}), trialOf(9, 7, []int{1, 2, 3, 4, 5, 6, 9})
	for _, c := range []struct {
		trial    *Trial
		reported []uint64
		want     uint64
	}{
		{four, nil, 0},
		{four, []uint64{50}, 0},
		{four, []uint64{50, 0}, StartBytes},
		{four, []uint64{math.MaxUint64, 10, 20}, 20 + StartBytes},
		{four, []uint64{math.MaxUint64, math.MaxUint64}, math.MaxInt64/2 + StartBytes},
		{seven, []uint64{90, 80}, 0},
		{seven, []uint64{10, 90, 30, 80, 20}, 30 + StartBytes},
	} {
		if got, known := c.trial.Room(c.reported); got != c.want || known != (c.want != 0) {
			t.Errorf("%v: got %d, %t, want %d", c.reported, got, known, c.want)
		}
	}
}

func TestTrialRoutes(t *testing.T) {
	// The columns: a remaining and a new member with direct links, and both without.
	for p, want := range map[Prepared][4]Route{
		{}:                                   {NoResponse, ByPeerPort, NoResponse, NoResponse},
		{OwnOverlay: true}:                   {NoResponse, ByPeerPort, NoResponse, NoResponse},
		{Responded: true}:                    {ByPeerPort, ByPeerPort, NoOverlay, NoOverlay},
		{Responded: true, OwnOverlay: true}:  {ByPeerPort, ByPeerPort, NoOverlay, NoOverlay},
		{Responded: true, PeerOverlay: true}: {ByPeerPort, ByPeerPort, NoOverlay, NoOverlay},
		{Responded: true, Refused: true}:     {ByPeerPort, ByAssumedPeerPort, NoOverlay, NoOverlay},

		{Responded: true, OwnOverlay: true, PeerOverlay: true}: {ByOverlay, ByOverlay, ByClientPort, ByClientPort},
		{Responded: true, OwnOverlay: true, Refused: true}:     {ByPeerPort, ByOverlay, NoOverlay, ByClientPort},
	} {
		trial := trialOf(1, 4, []int{1, 2, 3, 9})
		var got [4]Route
		for i := range got {
			trial.Direct = i < 2
			got[i] = trial.Route(trial.Change.Change.Next.Replicas[2+i%2], p)
		}
		if got != want {
			t.Errorf("%+v: got %v, want %v", p, got, want)
		}
	}
}
