package reconfig_test

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
)

// key is a fixed key for tests.
func key(name string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(name))
	return ed25519.NewKeyFromSeed(seed[:])
}

func public(name string) ed25519.PublicKey { return key(name).Public().(ed25519.PublicKey) }

// cluster is epoch 1 of a cluster whose replicas have the keys r1, r2, …
func cluster(t testing.TB, f, k int) config.Cluster {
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

func operators(quorum int, names ...string) reconfig.Operators {
	o := reconfig.Operators{Quorum: quorum}
	for _, name := range names {
		o.Keys = append(o.Keys, public(name))
	}
	return o
}

var until = time.Date(2030, 1, 2, 3, 4, 5, 6, time.UTC)

// next is a change to the epoch after running, with another limit.
func next(running config.Cluster) reconfig.Change {
	c := reconfig.Change{Cluster: running.ID, Epoch: running.Epoch + 1, Before: running.Digest(), Next: running,
		Until: until, Operators: operators(1, "alice")}
	c.Next.Epoch++
	c.Next.Limits.Sessions++
	return c
}

// document is a change that these operators have signed.
func document(t testing.TB, c reconfig.Change, signers ...string) *reconfig.Document {
	t.Helper()
	d, err := reconfig.NewDocument(c)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range signers {
		d.Sign(key(name))
	}
	return d
}

// votes are those of the replicas with these ids.
func votes(running config.Cluster, d *reconfig.Document, ids ...int) (all []reconfig.Vote) {
	for _, id := range ids {
		all = append(all, reconfig.NewVote(key(fmt.Sprint("r", id)), running, id, d))
	}
	return all
}

// TestChange is the way of a change: signed, voted for, decided, kept, and followed by who was away.
func TestChange(t *testing.T) {
	t.Parallel()
	running, who := cluster(t, 1, 0), operators(2, "alice", "bob", "carol")
	d := document(t, next(running), "alice", "carol")
	read, err := reconfig.ParseDocument(d.Encode())
	if err != nil || !reflect.DeepEqual(read, d) || read.Digest() != d.Digest() {
		t.Fatalf("%v\n%+v\n%+v", err, d, read)
	}
	if err = read.Check(running, who); err != nil {
		t.Fatal(err)
	}
	decision, err := reconfig.NewDecision(running, d, votes(running, d, 4, 1, 3))
	if err != nil {
		t.Fatal(err)
	}
	ballot, err := reconfig.NewBallot(running)
	if err != nil {
		t.Fatal(err)
	}
	if change, ok := ballot.Decides(decision.Payload(), until.UnixNano()); !ok || change != d.Digest() {
		t.Fatalf("%x, %v", change, ok)
	}
	if _, ok := ballot.Decides(decision.Payload(), until.UnixNano()+1); ok {
		t.Error("it was decided too late")
	}

	dir := t.TempDir()
	chain := open(t, dir)
	if err = errors.Join(chain.Propose(d, 0), open(t, dir).Begin(d)); err != nil {
		t.Fatal(err)
	}
	later := open(t, dir).After(1)
	newest, signers, err := reconfig.Follow(running, who, later)
	if err != nil || newest.Digest() != d.Change.Next.Digest() || !reflect.DeepEqual(signers, operators(1, "alice")) {
		t.Fatalf("%v: %+v, %+v", err, newest, signers)
	}
}

func open(t *testing.T, dir string) *reconfig.Chain {
	t.Helper()
	c, err := reconfig.OpenChain(dir)
	if err != nil {
		t.Fatal(err)
	}
	return c
}
