package membership_test

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
)

var key = gatewaytest.Key

func public(name string) ed25519.PublicKey { return key(name).Public().(ed25519.PublicKey) }

// alice is the only operator.
var alice = reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public("alice")}}

// cluster is epoch 1 of a cluster whose replicas have the keys r1, r2, …
func cluster(t *testing.T, f, k int) config.Cluster {
	t.Helper()
	replicas, err := config.Layout(group.MustNew(f, k), config.BasePort, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	for i := range replicas {
		replicas[i].PublicKey = public(fmt.Sprint("r", i+1))
	}
	return config.Cluster{Name: "test", ID: sha256.Sum256([]byte("cluster")), Epoch: 1, Rules: config.NewestRules,
		F: f, K: k, Auth: config.AuthReplica, Verification: config.VerificationRule, Proof: config.ProofList,
		Limits: config.DefaultLimits(), Replicas: replicas}
}

// change begins the epoch after running with other limits. signer signs it; empty: nobody does.
func change(t *testing.T, running config.Cluster, signer string, edit func(*reconfig.Change)) *reconfig.Document {
	t.Helper()
	c := reconfig.Change{Cluster: running.ID, Epoch: running.Epoch + 1, Before: running.Digest(), Next: running,
		Until: time.Date(2030, 1, 2, 3, 4, 5, 6, time.UTC), Operators: alice}
	c.Next.Epoch++
	c.Next.Limits.Sessions++
	c.Next.Replicas = slices.Clone(running.Replicas)
	if edit != nil {
		edit(&c)
	}
	d, err := reconfig.NewDocument(c)
	if err != nil {
		t.Fatal(err)
	}
	if signer != "" {
		d.Sign(key(signer))
	}
	return d
}

// renewal gives a replica another session key.
func renewal(t *testing.T, running config.Cluster, id int, session string) *reconfig.Document {
	t.Helper()
	return renewalUnder(t, running, alice, id, session)
}

// renewalUnder is renewal in a cluster that has these operators.
func renewalUnder(t *testing.T, running config.Cluster, o reconfig.Operators, id int,
	session string) *reconfig.Document {
	t.Helper()
	certify := func(b []byte) ([]byte, error) { return ed25519.Sign(key(fmt.Sprint("r", id)), b), nil }
	d, err := reconfig.NewRenewal(running, o, id, public(session), certify)
	if err != nil {
		t.Fatal(err)
	}
	d.Introduce(running, key(session))
	return d
}

type (
	// answering is what others answer; nil: silence. by is the name of the key that the question demands; empty: none.
	answering = func(by string, r *membership.Request) *membership.Answer

	said      = map[string]membership.Report  // by the names of their keys, where others say that they are
	changesBy = map[string]*reconfig.Document // likewise, the changes that they show
)

// subject is the replica that a test is about, which is the last one of epoch 1.
type subject struct {
	*testing.T
	*membership.Member
	changes *reconfig.Chain
	now     clock.Instant
	// nil: all others are silent.
	answers answering
}

// newSubject is the last replica of a cluster, and remembers nothing of other epochs. edit changes its configuration.
func newSubject(t *testing.T, running config.Cluster, edit func(*membership.Config)) *subject {
	t.Helper()
	changes, err := reconfig.OpenChain(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	last := running.Replicas[len(running.Replicas)-1]
	cfg := membership.Config{Cluster: running, Self: last.ID, Key: last.PublicKey, Changes: changes,
		Operators: func() (reconfig.Operators, error) { return alice, nil }}
	if edit != nil {
		edit(&cfg)
	}
	s := &subject{T: t, changes: changes}
	if s.Member, err = membership.New(0, cfg); err != nil {
		t.Fatal(err)
	}
	return s
}

var errSilent = errors.New("no answer")

// names of all keys that the tests have.
var names = func() map[string]string {
	all := map[string]string{"": ""}
	for i := range 9 {
		for _, name := range []string{fmt.Sprint("r", i), fmt.Sprint("r", i, " renewed")} {
			all[string(public(name))] = name
		}
	}
	return all
}()

// settle asks what the replica wants to know now, until it wants to know nothing more.
func (s *subject) settle(self membership.Self) membership.Output {
	s.Helper()
	for range 100 {
		out := *s.Step(s.now, self)
		if out.Follow == nil && out.Wake <= s.now {
			s.Fatalf("it wants to be woken at %v, and it is %v", out.Wake, s.now)
		}
		if len(out.Ask) == 0 || out.Follow != nil || out.Reset {
			return out
		}
		for _, r := range slices.Clone(out.Ask) {
			var a *membership.Answer
			if s.answers != nil {
				a = s.answers(names[r.To.Key], &r)
			}
			if a == nil {
				a = &membership.Answer{Err: errSilent}
			}
			if own := &s.Config().Cluster; a.Report != nil && a.Report.Epoch == own.Epoch && a.Report.Config == [32]byte{} {
				a.Report.Config = own.Digest() // tests name it only if it differs
			}
			s.Answered(s.now, r.Question, *a)
		}
	}
	s.Fatal("it does not cease to ask")
	return membership.Output{}
}

// minute is how often a replica looks around in that time.
const minute = 20

// looks lets so much time pass that the replica looks around so often.
func (s *subject) looks(often int, self membership.Self) (out membership.Output) {
	s.Helper()
	for range often {
		s.now = s.now.Add(3 * time.Second)
		if out = s.settle(self); out.Follow != nil {
			break
		}
	}
	return out
}

// reports has others say where they are, by the names of their keys.
func reports(all said) answering {
	return func(by string, r *membership.Request) *membership.Answer {
		if report, ok := all[by]; ok && r.Topic == membership.AskReport {
			return &membership.Answer{Report: &report}
		}
		return nil
	}
}
