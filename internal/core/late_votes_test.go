package core_test

import (
	"bytes"
	"cmp"
	"fmt"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/section"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// commitCertificate returns a certificate of r1, r2 and r4 for an empty proposal.
func (c *claim) commitCertificate(view, ordinal uint64) *wire.Certificate {
	cert := &wire.Certificate{PrePrepare: c.sign(c.group.Leader(view), c.proposal(view, ordinal))}
	for _, id := range []group.ID{1, 2, 4} {
		cert.Commits = append(cert.Commits, c.sign(id, &wire.Commit{Vote: c.votes(cert.PrePrepare)}))
	}
	return cert
}

// r4 is Byzantine and sends its votes only to r2 and r3. r3 orders the proposal before it has a prepare certificate.
// The leader then needs r3's COMMIT, because no STATUS arrives.
func TestSelectiveVotesDoNotStallLeader(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1", "drop type=STATUS", "drop from=r4 to=r1", "drop type=PREPARE from=(r2,r4) to=r3")
	c.inject(1, c.group.All(), c.proposal(1, 1))
	c.do("advance 4ms")
	for i, r := range c.machines[:3] {
		if executed, _, _ := r.Progress(); executed != 1 {
			t.Errorf("r%d has executed %d ordinals after four message delays, want 1", i+1, executed)
		}
	}
}

func TestLateVotes(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		rules             int
		view              uint64
		before            func(*claim)
		prepares, commits int
	}{
		"current view":      {view: 1, prepares: 1, commits: 1},
		"another view":      {view: 2},
		"release 3's rules": {rules: 5, view: 1},
		"rules 6":           {rules: 6, view: 1, prepares: 1, commits: 1},
		"abstaining":        {view: 1, commits: 1, before: func(c *claim) { c.step(3, c.resumed(true)) }},
		"prepared another proposal": {view: 1, prepares: 1, commits: 1, before: func(c *claim) {
			other := c.proposal(1, 1)
			other.Rows[0] = c.sign(1, c.summary(1, 0))
			c.tell(1, other)
		}},
	} {
		c := newClaim(t, fmt.Sprintf("group f=1 rules=%d", cmp.Or(test.rules, feature.Newest)), "drop")
		if test.before != nil {
			test.before(c)
		}
		cert := c.commitCertificate(test.view, 1)
		c.tell(4, cert)
		prepares, commits := c.says(3, wire.KindPrepare), c.says(3, wire.KindCommit)
		if len(prepares) != test.prepares || len(commits) != test.commits {
			t.Errorf("%s: %d PREPAREs and %d COMMITs, want %d and %d", name, len(prepares), len(commits),
				test.prepares, test.commits)
		} else if len(commits) == 1 && commits[0].env.Msg.(*wire.Commit).Vote != c.votes(cert.PrePrepare) {
			t.Errorf("%s: the COMMIT is not for the certified proposal", name)
		}
	}
}

// Ordinal 2 stays unexecuted, so a replayed vote for it has to be justified by the certificate.
func TestLateVotesAreReplayed(t *testing.T) {
	t.Parallel()
	for ordinal, justified := range map[uint64]bool{2: true, 3: false} {
		for _, kind := range []wire.Kind{wire.KindPrepare, wire.KindCommit} {
			c := newClaim(t, "group f=1", "drop")
			vote := c.votes(c.sign(1, c.proposal(1, ordinal)))
			facts := &core.Facts{Said: []wire.Message{&wire.Commit{Vote: vote}}}
			if kind == wire.KindPrepare {
				facts.Said[0] = &wire.Prepare{Vote: vote}
			}
			in := core.Input{Message: c.sign(4, c.commitCertificate(1, 2))}
			if err := c.machines[2].Replay(0, in, facts, &effect.Output{}); (err == nil) != justified {
				t.Errorf("replay of a %s for ordinal %d: error %v, want success: %t", kind, ordinal, err, justified)
			}
		}
	}
}

// A late PREPARE is sent for a proposal that is not accepted, and a snapshot has to keep the two apart.
func TestLateVotesSurviveASnapshot(t *testing.T) {
	t.Parallel()
	c := newClaim(t, "group f=1", "drop")
	c.tell(4, c.commitCertificate(1, 2))
	save := func() []byte {
		w := section.NewWriter(wire.Header{Sender: 3, Epoch: 1, Incarnation: 1}, 10, 1000)
		c.machines[2].Save(w)
		image, _ := w.Written()
		return image
	}
	before := save()
	c.reload()
	if !bytes.Equal(save(), before) {
		t.Error("the snapshot changed when it was loaded")
	}
	c.step(3, c.resumed(false))
	c.advance(c.now)
	prepares, commits := c.says(3, wire.KindPrepare), c.says(3, wire.KindCommit)
	if len(prepares) != 1 || len(commits) != 1 {
		t.Errorf("%d PREPAREs and %d COMMITs, want one of each", len(prepares), len(commits))
	}
}
