package membership_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
)

const none, held, withdrawn = reconfig.NoPledge, reconfig.PledgeHeld, reconfig.PledgeWithdrawn

// pledger is r4 of a cluster with resets that has decided a key rotation of r1.
type pledger struct {
	*subject
	rotation *reconfig.Document
	stored   reconfig.PledgeState
	diskErr  error
}

func newPledger(t *testing.T, stored reconfig.PledgeState, restarted bool) *pledger {
	running := cluster(t, 1, 0)
	running.Reset = config.ResetAutomatic
	p := &pledger{rotation: renewal(t, running, 1, "r1 renewed"), stored: stored}
	p.subject = newSubject(t, running, func(c *membership.Config) {
		roll, err := reconfig.NewRoll(running, alice)
		if err := errors.Join(err, c.Changes.Keep(p.rotation)); err != nil {
			t.Fatal(err)
		}
		if c.Roll, c.Rejoins = roll, true; restarted {
			c.Resigns = key("r4")
		}
		c.Pledge = reconfig.Pledge{State: stored, Change: p.rotation.Digest()}
		c.StorePledge = func(next reconfig.Pledge) error {
			if p.diskErr == nil {
				p.stored = next.State
			}
			return p.diskErr
		}
	})
	return p
}

// All peers say that the rotation has ended the epoch. That alone must not let the replica follow it.
func TestRotationNeedsPledges(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		before, after  reconfig.PledgeState
		restarted      bool
		pledged, begun string
		diskErr        error
		follows        bool
	}{
		"one pledge too few":      {after: held, pledged: "r2"},
		"a quorum of pledges":     {after: held, pledged: "r2 r3", follows: true},
		"one peer has followed":   {after: held, pledged: "r2", begun: "r3", follows: true},
		"one peer counts once":    {after: held, pledged: "r2", begun: "r2"},
		"its disk is full":        {pledged: "r1 r2 r3", diskErr: errors.New("full")},
		"restarted with a pledge": {before: held, after: held, restarted: true, pledged: "r2 r3", follows: true},
		"it has withdrawn":        {before: withdrawn, after: withdrawn, restarted: true, pledged: "r1 r2 r3"},
		"it has resigned":         {restarted: true, pledged: "r1 r2", begun: "r3"},
		"f+1 peers have followed": {restarted: true, begun: "r2 r3", follows: true},
	} {
		p := newPledger(t, x.before, x.restarted)
		p.diskErr = x.diskErr
		p.answers = func(by string, r *membership.Request) *membership.Answer {
			a := &membership.Answer{Report: &membership.Report{Epoch: 1, Over: p.rotation.Digest()}}
			if strings.Contains(x.pledged, by) {
				a.Report.Pledged = p.rotation.Digest()
			}
			if r.Topic == membership.AskFind || r.Topic == membership.AskNext && strings.Contains(x.begun, by) {
				a.Changes = []*reconfig.Document{p.rotation}
			}
			return a
		}
		out := p.looks(1, membership.Self{Connected: 4, Forgetful: x.restarted, Stateless: true})
		if follows := out.Follow != nil; follows != x.follows || p.stored != x.after {
			t.Errorf("%s: follows %v with pledge %q, want %v with %q", name, follows, p.stored, x.follows, x.after)
		}
	}
}

// The replica has restarted with a pledge, and hears the resignations of its peers.
func TestResetDuringRotation(t *testing.T) {
	t.Parallel()
	type states = []reconfig.PledgeState
	for _, x := range []struct {
		heard  states // from r1, r2, r3, and then from r1 again
		after  reconfig.PledgeState
		resets bool
	}{
		{states{none, held, held}, held, false},
		{states{none, "unknown", held}, held, false},
		{states{none, none}, withdrawn, false},
		{states{held, none, none}, withdrawn, false},
		{states{held, none, none, withdrawn}, withdrawn, true},
		{states{withdrawn, none, none, held}, withdrawn, true},
		{states{none, none, none}, withdrawn, true},
	} {
		p := newPledger(t, held, true)
		running := p.Config().Cluster
		for i, state := range x.heard {
			signed := state.Resign(key(fmt.Sprint("r", i%3+1)), running, i%3+1)
			relabelled := signed
			relabelled.Pledge = none
			if _, err := p.Hear(1, reconfig.Notice{Resigned: []reconfig.Resignation{signed, relabelled}}); err != nil {
				t.Fatal(err)
			}
		}
		if out := p.settle(membership.Self{Connected: 4, Forgetful: true}); out.Reset != x.resets || p.stored != x.after {
			t.Errorf("%q: resets %v with pledge %q, want %v with %q", x.heard, out.Reset, p.stored, x.resets, x.after)
		}
		for _, d := range p.changes.After(1) { // clients and followers check the document
			parsed, err := reconfig.ParseDocument(d.Encode())
			if err == nil {
				err = parsed.Check(running, alice)
			}
			if err != nil {
				t.Errorf("%q: %v", x.heard, err)
			}
		}
	}
}
