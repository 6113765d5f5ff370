package succession

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/manage"
)

// The violations that the check reports; see the package comment.
var (
	errOverdue     = errors.New("a replica was not cleaned within n regular turns")
	errSessionKey  = errors.New("the intruder has the session key of a cleaned replica")
	errIdentityKey = errors.New("the intruder has the identity key of a cleaned replica")
	errAltered     = errors.New("the intruder's alterations have survived a turn")
	errSavedVotes  = errors.New("saved votes have ended an epoch after a successful turn")
	errBehind      = errors.New("a replica still trusts a retired key after a successful turn")
	errUnapproved  = errors.New("a party has adopted a configuration that the operator has not approved")
)

var (
	fullEquipment     = equipment{devices: true, databases: true}
	intruderEquipment = equipment{devices: true, databases: true, sites: true}
)

func defaultSettings(*config.Cluster) {}

// testYearIntruder runs rounds of rejuvenation while an intruder takes one replica after another.
func testYearIntruder(t *testing.T) {
	n := *yearReplicas
	deployOn(t, intruderEquipment, n, defaultSettings, func(d *deployment) {
		x := newIntruder(d)
		defer x.close()
		x.tactics = x.drawTactics()
		x.startParties()
		first := x.collectEvidence()
		events := []yearEvent{{"revoked key", x.revokeGuest}, {"replacement", x.replace}, {"lost disk", x.loseDisk},
			{"forced change", x.force}, {"abandoned change", x.abandon}}
		for round := range *yearRounds {
			if round > 0 { // no replica is compromised now, so another one may fail
				x.event(events[(int(*yearSeed%5)+round)%len(events)])
			}
			x.standInsDue = true
			for x.victim != nil || x.intrusions < (round+1)*(n+2) || x.standInsDue {
				x.event(yearEvent{"turn", func() { x.must(x.checkTurn()) }})
				x.visit(x.readOnlyFile, x.shared)
			}
			x.must(x.misleadOperator())
		}
		x.verifyEvidence(first)
		x.audit()
		x.finalVisits()
		x.must(x.checkApproved())
		x.must(x.outcomes.Check())
		x.logProgress(x.turns)
	})
}

// TestIntruderControls removes one defence at a time, and expects the violation that it prevents.
//
//make:test-long
//make:test-virtual old_script
func TestIntruderControls(t *testing.T) {
	for _, control := range []struct {
		name      string
		equipment equipment
		script    scriptKind
		tactics   []tactic // one for each turn; only the last turn may fail
		want      []error
	}{
		{"old script", fullEquipment, inPlaceScript, []tactic{moveIdentity}, []error{errIdentityKey, errAltered}},
		{"key file", equipment{databases: true}, exampleScript, []tactic{hide}, []error{errIdentityKey}},
		{"archived cluster.toml", fullEquipment, archiveScript, []tactic{hide, hide}, []error{errUnapproved}},
		{"no wait for running", fullEquipment, hastyScript, []tactic{releaseVotes}, []error{errSessionKey}},
	} {
		t.Run(control.name, func(t *testing.T) {
			deployOn(t, control.equipment, 4, defaultSettings, func(d *deployment) {
				x := newIntruder(d)
				defer x.close()
				x.kind, x.tactics, x.standInsDue = control.script, control.tactics, true
				for range control.tactics[1:] {
					x.must(x.checkTurn())
				}
				err := x.checkTurn()
				d.t.Log(err)
				for _, v := range []error{errOverdue, errSessionKey, errIdentityKey, errAltered, errSavedVotes,
					errBehind, errUnapproved} {
					if want := slices.Contains(control.want, v); errors.Is(err, v) != want {
						d.t.Errorf("%q is reported: %v, want %v", v, !want, want)
					}
				}
			})
		})
	}
}

// checkTurn lets the intruder act, runs one turn, and returns the violations.
func (x *intruder) checkTurn() error {
	if err := x.beforeTurn(); err != nil {
		return err
	}
	last := x.scheduler.Memory.Last
	err := x.turn()
	x.t.Logf("intruder in r%d (%s); turn of r%d, epoch %d, error: %v", x.victim.listed.ID, x.tactic,
		cmp.Or(x.cleaned, new(deployedReplica)).listed.ID, x.epoch, err)
	if err != nil {
		return x.handleExit(err)
	}
	if err := x.checkEntered(); err != nil {
		return err
	}
	if victim := x.victim; slices.Contains(x.returned, victim) {
		x.victim = nil
		if err := x.checkEvicted(victim); err != nil {
			return err
		}
	}
	if x.target != nil {
		x.reconnectClient()
	}
	x.settle()
	x.afterExtraTurn = x.scheduler.Memory.Last.Equal(last) && x.cleaned == x.disturbed
	return errors.Join(x.countTurn(), x.checkApproved())
}

// handleExit is the operator's response to an error of the scheduler. Only the tactics that no turn can undo may cost
// a replacement.
func (x *intruder) handleExit(err error) error {
	id := x.victim.listed.ID
	switch {
	case errors.Is(err, errUnapproved):
		return err
	case x.tactic == cutOffScript && x.target != nil &&
		strings.Contains(err.Error(), fmt.Sprintf("stop r%d now", x.target.replica.listed.ID)):
		x.target.replica.stop()
		x.tactic = cutOff // the operator has restored the script's access
	case x.cleaned != x.victim || !strings.Contains(err.Error(), fmt.Sprint("r", id)):
		return fmt.Errorf("the scheduler's error does not name the compromised r%d: %w", id, err)
	case x.tactic == failScript && errors.Is(err, errScriptFailed):
		x.tactic = hide
	case x.tactic == moveIdentity && strings.Contains(err.Error(), "wrong key"),
		x.tactic == releaseMove && x.victim.Err() != nil,
		x.tactic == exhaustRotations && strings.Contains(err.Error(), "has had votes for 3 keys"):
		x.victim.stop()
		s := x.successor(id)
		file, plan := x.sign(manage.Change{Absent: []int{id}, Edits: config.Edits{Replace: []config.Replica{s.listed}}})
		x.commit(file, plan, s)
		x.victim = nil
	default:
		return fmt.Errorf("the turn should have succeeded: %w", err)
	}
	x.startScheduler(x.schedulerDir)
	return nil
}

// countTurn counts a successful turn, and reports the replicas that have waited for too long.
func (x *intruder) countTurn() error {
	if !x.afterExtraTurn {
		x.turns++
		for _, s := range x.servers {
			x.waited[s]++
		}
	}
	for _, s := range x.returned {
		x.waited[s] = 0
	}
	for _, s := range x.servers {
		if x.waited[s] >= len(x.servers) {
			return fmt.Errorf("%w: r%d", errOverdue, s.listed.ID)
		}
	}
	return nil
}

// checkEvicted reports any power that the intruder has kept over a replica whose turn has succeeded.
func (x *intruder) checkEvicted(s *deployedReplica) error {
	var violations []error
	peer := x.peerOf(s)
	wait.Until(x.t, "a peer has saved the epoch", func() bool { return x.load(peer).Cluster.Epoch == x.epoch })
	listed := x.load(peer).Cluster.Replicas[s.listed.ID-1]
	if x.sessionKey(listed) != nil {
		violations = append(violations, errSessionKey)
	}
	if slices.ContainsFunc(x.keys, func(key config.Permanent) bool { return key.Of(listed) }) {
		violations = append(violations, errIdentityKey)
	}
	var survivors []string
	files := x.read(s.dir)
	for _, name := range slices.Sorted(maps.Keys(x.planted)) {
		if content, exists := files[name]; exists && bytes.Equal(content, x.planted[name]) {
			survivors = append(survivors, name)
		}
	}
	if s.database != nil && s.database.trigger {
		survivors = append(survivors, "the database")
	}
	if len(survivors) > 0 {
		violations = append(violations, fmt.Errorf("%w: %s", errAltered, strings.Join(survivors, ", ")))
	}
	if x.submitVotes(s) {
		violations = append(violations, errSavedVotes)
	}
	return errors.Join(violations...)
}

// checkApproved checks the files of the scheduler, the operator and the correct replicas.
func (x *intruder) checkApproved() error {
	err := errors.Join(x.checkFiles(x.manager.Dir), x.checkFiles(x.currentDir()))
	for _, s := range x.servers {
		if s != x.victim {
			err = errors.Join(err, x.checkFiles(s.dir))
		}
	}
	return err
}

// checkFiles compares the members, clients and operators in a directory with the last change of the operator. Files
// from before that change must not list the intruder's client.
func (x *intruder) checkFiles(dir string) error {
	c, operators, err := clusterdir.Load(filepath.Join(dir, config.ClusterFile))
	x.must(err)
	sameMember := func(a, b config.Replica) bool {
		compromised := x.victim != nil && a.ID == x.victim.listed.ID
		return bytes.Equal(a.Permanent(), b.Permanent()) && (compromised || bytes.Equal(a.DeviceKey, b.DeviceKey)) &&
			a.PeerAddress == b.PeerAddress && a.ClientAddress == b.ClientAddress
	}
	var other string
	switch want := &x.approved; {
	case operators == nil || len(operators.Keys) != 1 || !operators.Keys[0].Equal(x.operator.Public()):
		other = "operators"
	case slices.Contains(c.Clients, x.client):
		other = "clients"
	case c.Epoch < want.Epoch:
		return nil
	case !slices.Equal(c.Clients, want.Clients) || !slices.Equal(c.Readers, want.Readers):
		other = "clients"
	case !slices.EqualFunc(c.Replicas, want.Replicas, sameMember):
		other = "members"
	default:
		return nil
	}
	return fmt.Errorf("%w: %s has other %s in epoch %d", errUnapproved, dir, other, c.Epoch)
}
