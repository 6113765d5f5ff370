package membership_test

import (
	"crypto/ed25519"
	"io/fs"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
)

// A new r4 is set up from a file. r1 and r2 rotate their keys before the change is committed.
func TestAdmissionByRebasedChange(t *testing.T) {
	t.Parallel()
	base := cluster(t, 1, 0)
	replace := func(c *reconfig.Change) { c.Next.Replicas[3].PublicKey = public("r5"); c.AllowRebase(&base) }
	file, first := change(t, base, "alice", replace), renewal(t, base, 1, "r1 renewed")
	second, forged := renewal(t, first.Change.Next, 2, "r2 renewed"), renewal(t, first.Change.Next, 2, "r2 renewed")
	forged.Change.Renewal.Certificate[0] ^= 1
	rebased, err := file.Rebase(&second.Change.Next)
	if err != nil {
		t.Fatal(err)
	}
	other := change(t, second.Change.Next, "alice", func(c *reconfig.Change) { replace(c); c.Next.AnyClient = true })
	type history = []*reconfig.Document
	both := []string{"r1 renewed", "r2 renewed"}
	for name, x := range map[string]struct {
		shown history
		keys  []string // that peers can prove
		want  *reconfig.Document
	}{
		"two witnesses":      {history{first, second, rebased}, both, rebased},
		"pruned history":     {history{second, rebased}, []string{"r2 renewed", "r3"}, rebased},
		"one witness":        {history{first, second, rebased}, both[:1], nil},
		"retired keys":       {history{first, second, rebased}, []string{"r1", "r2", "r3", "r4"}, nil},
		"forged certificate": {history{first, forged, rebased}, both, nil},
		"another change":     {history{first, second, other}, both, nil},
		"not committed":      {history{first, second}, both, nil},
	} {
		own := file.Change.Next
		own.Replicas = slices.Clone(own.Replicas)
		own.Replicas[0].ClientAddress = "127.0.0.1:9" // edited locally
		s := newSubject(t, own, nil)
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			i := slices.IndexFunc(x.shown, func(d *reconfig.Document) bool { return d.Change.Epoch > r.Epoch })
			if r.Topic != membership.AskNext || i < 0 || by != "" && !slices.Contains(x.keys, by) {
				return nil
			}
			return &membership.Answer{Changes: x.shown[i : i+1]}
		}
		if out := s.looks(3, membership.Self{Connected: 1, Stateless: true}); out.Follow != x.want {
			t.Errorf("%s: follows a change: %v", name, out.Follow != nil)
		}
		x.shown, x.keys = history{first, second, rebased}, both
		if out := s.looks(6*minute, membership.Self{Connected: 1, Stateless: true}); out.Follow != rebased {
			t.Errorf("%s: does not follow the true history afterwards", name)
		}
	}
}

// A change from rules 7 to 8 also lowers f from 1 to 0, and adds a replica.
func TestFormerFIsChecked(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	running.Rules = 7
	for formerF, valid := range map[int]bool{1: true, 2: false} {
		d := change(t, running, "alice", func(c *reconfig.Change) {
			c.Next.Rules, c.Next.F, c.Next.K, c.Next.FormerF, c.Next.Replicas = 8, 0, 1, formerF, c.Next.Replicas[:3]
			c.Next.Replicas[2].PublicKey = public("r5")
		})
		if err := d.Check(running, alice); (err == nil) != valid {
			t.Errorf("with former_f = %d: %v", formerF, err)
		}
	}
}

// alice and bob sign a change that adds a replica and replaces the operators. The Byzantine r1 alters the signatures.
func TestAdmissionKeepsSignatures(t *testing.T) {
	t.Parallel()
	base := cluster(t, 1, 0)
	rotation := renewal(t, base, 3, "r3 renewed")
	for name, x := range map[string]struct {
		operator     string   // after the change
		ofR1         []string // signers
		waits, third bool     // third: r3 answers later
	}{
		"all removed":             {"carol", nil, false, false},
		"one removed":             {"alice", []string{"alice"}, true, true},
		"one added":               {"carol", []string{"alice", "bob", "mallory"}, true, true},
		"one removed, r3 is down": {"alice", []string{"bob"}, true, false},
	} {
		operators := reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public(x.operator)}}
		signedBy := func(signers ...string) (file, rebased *reconfig.Document) {
			file = change(t, base, "", func(c *reconfig.Change) {
				c.Next.Replicas[3].PublicKey, c.Operators = public("r5"), operators
				c.AllowRebase(&base)
			})
			for _, signer := range signers {
				file.Sign(key(signer))
			}
			rebased, err := file.Rebase(&rotation.Change.Next)
			if err != nil {
				t.Fatal(err)
			}
			return file, rebased
		}
		file, genuine := signedBy("alice", "bob")
		_, altered := signedBy(x.ofR1...)
		copies := map[int]*reconfig.Document{1: altered, 2: genuine}
		s := newSubject(t, file.Change.Next, func(c *membership.Config) {
			c.Operators = func() (reconfig.Operators, error) { return operators, nil }
		})
		s.answers = func(_ string, r *membership.Request) *membership.Answer {
			if r.Topic != membership.AskNext || copies[r.To.ID] == nil || r.Epoch > 2 {
				return nil
			}
			return &membership.Answer{Changes: []*reconfig.Document{rotation, copies[r.To.ID]}[r.Epoch-1 : r.Epoch]}
		}
		joining := membership.Self{Connected: 1, Stateless: true}
		if d := s.settle(joining).Follow; d == altered || (d == nil) != x.waits {
			t.Errorf("%s: follows a copy: %v, the altered one: %v", name, d != nil, d == altered)
		}
		if x.third {
			copies[3] = genuine
		}
		if s.looks(2, joining).Follow != genuine {
			t.Errorf("%s: does not follow the genuine copy", name)
		}
	}
}

// A change lowers f to 0 and keeps only r1, r2 and r3. Then r3 is set up again from that configuration.
func TestLowerFWithoutNewReplica(t *testing.T) {
	t.Parallel()
	for f := 1; f <= 2; f++ {
		running := cluster(t, f, 0)
		shrink := func(c *reconfig.Change) {
			c.Next.F, c.Next.K, c.Next.Replicas = 0, 1, running.Replicas[:3]
			c.Next.FormerF = reconfig.FormerF(running, c.Next)
		}
		_, forced := forcedPair(t, running, "alice", shrink)
		for i, d := range []*reconfig.Document{change(t, running, "alice", shrink), forced} {
			if err := d.Check(running, alice); err != nil {
				t.Fatal(err)
			}
			if (f == 1 || d == forced) && misleadsNewReplica(t, running, d) {
				t.Errorf("f = %d, change %d: it trusts the abandoned change", f, i)
			}
			s := newSubject(t, d.Change.Next, nil)
			s.answers = shows(changesBy{"": d, "r1": d, "r2": d})
			if out := s.settle(membership.Self{Connected: 3, Stateless: true}); out.State != membership.Joining {
				t.Errorf("f = %d, change %d: it is %s after the change took effect", f, i, out.State)
			}
		}
	}
}

func TestKeepsSignaturesWithoutOperators(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	good := change(t, running, "alice", nil)
	missing := func(c *membership.Config) {
		c.Operators = func() (reconfig.Operators, error) { return reconfig.Operators{}, fs.ErrNotExist }
	}
	for _, faulty := range []string{"r1", "r2"} {
		for _, signer := range []string{"", "mallory"} {
			copies := changesBy{"r1": good, "r2": good, "r3": good}
			copies[faulty] = change(t, running, signer, nil)
			s, behind := newSubject(t, running, missing), newSubject(t, running, missing)
			s.answers = func(by string, _ *membership.Request) *membership.Answer {
				return &membership.Answer{Changes: []*reconfig.Document{copies[by]}}
			}
			s.settle(membership.Self{Connected: 4, Ending: host.Ending{Decided: 5, Change: good.Digest()}})
			if d := s.changes.Find(good.Digest()); d == nil || d.CheckSigned(alice) != nil {
				t.Errorf("%s, signer %q: it does not store the genuine copy", faulty, signer)
			}
			if behind.answers = shows(copies); behind.looks(1, alone).Follow != good {
				t.Errorf("%s, signer %q: it does not follow the genuine copy", faulty, signer)
			}
		}
	}
}
