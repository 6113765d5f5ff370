package cluster

import (
	"crypto/ed25519"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
)

// rotationOf returns a key rotation of a replica, after edit has changed it, and the new key.
func rotationOf(t *testing.T, running config.Cluster, o *operators, id int, identity ed25519.PrivateKey,
	edit func(*reconfig.Change)) (*reconfig.Document, ed25519.PrivateKey) {
	public, session, _ := ed25519.GenerateKey(nil)
	d, err := reconfig.NewRenewal(running, o.who, id, public, func(b []byte) ([]byte, error) {
		return ed25519.Sign(identity, b), nil
	})
	if err == nil && edit != nil {
		edit(&d.Change)
		d, err = reconfig.NewDocument(d.Change)
	}
	if err != nil {
		t.Fatal(err)
	}
	d.Introduce(running, session)
	return d, session
}

// TestTracedChangesAreTheDecidedOnes: the faulty r1 has rotated its key twice while r4 was down. When r4 returns, r3 is
// unreachable, so r4 asks for the whole chain. r1 shows it a copy of the first rotation with other addresses for all
// replicas. r4 must not confirm that copy: together with r1 it would be f+1 replicas, which clients, followers and
// overlay nodes trust and save in their cluster.toml.
func TestTracedChangesAreTheDecidedOnes(t *testing.T) {
	skipIfShort(t)
	for _, rules := range []int{6, config.NewestRules} {
		vtime.Run(t, fmt.Sprint("rules ", rules), func(t *testing.T) {
			traceAlteredRotation(t, rules)
		})
	}
}

func traceAlteredRotation(t *testing.T, rules int) {
	p := newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) {
		if c.Rules = rules; rules == 6 {
			c.Limits.OriginRate, c.Limits.ProposalRate, c.Limits.CheckpointInterval = 0, 0, 0
		}
	})
	first, identity := p.current(), p.Load(1).Key
	second, _ := rotationOf(t, first, &p.operators, 1, identity, nil)
	third, session := rotationOf(t, second.Change.Next, &p.operators, 1, identity, nil)

	change := second.Change // altering it needs no key
	change.Next.Replicas = slices.Clone(change.Next.Replicas)
	for i := range change.Next.Replicas {
		r := &change.Next.Replicas[i]
		r.PeerAddress, r.ClientAddress = listen(t).Addr().String(), listen(t).Addr().String()
	}
	altered, err := reconfig.NewDocument(change)
	if err != nil {
		t.Fatal(err)
	}
	faulty := &impostor{chain: []*reconfig.Document{altered, third}}
	faulty.serve(t, first.Replicas[0].PeerAddress, session)
	faulty.serve(t, first.Replicas[0].ClientAddress, identity)
	correct := &impostor{chain: []*reconfig.Document{second, third}} // stands for r2
	correct.serve(t, first.Replicas[1].PeerAddress, p.Load(2).Key)
	correct.serve(t, first.Replicas[1].ClientAddress, p.Load(2).Key)

	r4 := p.open(t, 4, &savedHeadcount{})
	wait.Until(t, "r4 is in epoch 3", func() bool { return r4.Status().Epoch == 3 })
	d := operator.Following(within(t), &first, p.key, first.Epoch) // as a client does
	if d != nil && d.Digest() != second.Digest() {
		t.Errorf("f+1 replicas confirm a change that was never decided: it moves r2 from %s to %s",
			first.Replicas[1].ClientAddress, d.Change.Next.Replicas[1].ClientAddress)
	}
}

// TestExpiredRotationsAreLimited checks that a replica gets votes for three keys in an epoch, whatever deadline is
// in its rotations. Each vote costs a trial of the next epoch and a synced file.
func TestExpiredRotationsAreLimited(t *testing.T) { vtime.Test(t, testExpiredRotationsAreLimited) }

func testExpiredRotationsAreLimited(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 0, nil)
	all := p.residents(t)
	if _, err := submit(within(t), all[0].Replica, []byte("first")); err != nil {
		t.Fatal(err)
	}
	running, identity := p.current(), p.Load(4).Key
	conn, err := operator.Dial(within(t), running.Replicas[0].ClientAddress, running.Replicas[0].PublicKey, identity)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	votes := 0
	for range 20 {
		d, _ := rotationOf(t, running, &p.operators, 4, identity, func(c *reconfig.Change) { c.Until = time.Unix(1, 0) })
		_, err := conn.Renew(within(t), d, func(b []byte) ([]byte, error) { return ed25519.Sign(identity, b), nil })
		if err == nil {
			votes++
		}
	}
	if votes == 0 || votes > 3 {
		t.Errorf("r1 has voted for %d new keys of r4", votes)
	}
}

// TestSurveyIgnoresAlteredAddresses checks that the operator's tools do not take addresses from one replica's copy of a
// key rotation. Under rules 6 the altered copy leads to the digest of the running configuration.
func TestSurveyIgnoresAlteredAddresses(t *testing.T) {
	vtime.Test(t, testSurveyIgnoresAlteredAddresses)
}

func testSurveyIgnoresAlteredAddresses(t *testing.T) {
	p := newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) {
		c.Rules, c.Limits.OriginRate, c.Limits.ProposalRate, c.Limits.CheckpointInterval = 6, 0, 0, 0
	})
	first := p.current()
	decided, _ := rotationOf(t, first, &p.operators, 4, p.Load(4).Key, nil)
	change := decided.Change
	change.Next.Replicas = slices.Clone(change.Next.Replicas)
	change.Next.Replicas[1].PeerAddress = listen(t).Addr().String()
	altered, err := reconfig.NewDocument(change)
	if err != nil {
		t.Fatal(err)
	}
	for i, d := range []*reconfig.Document{altered, decided, decided, decided} {
		m := &impostor{state: operator.State{Epoch: 2, Config: change.Next.Digest()}, chain: []*reconfig.Document{d}}
		m.serve(t, first.Replicas[i].ClientAddress, p.Load(i+1).Key)
	}
	running, err := survey.FindWithin(within(t), first, &p.who, patience)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := running.Replicas[1].PeerAddress, first.Replicas[1].PeerAddress; running.Epoch != 2 || got != want {
		t.Errorf("in epoch %d, r2 is at %s, want epoch 2 and %s", running.Epoch, got, want)
	}
}
