package reconfig_test

import (
	"crypto/ed25519"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// permanent signs as the permanent key of a replica of cluster does.
func permanent(key ed25519.PrivateKey) func([]byte) ([]byte, error) {
	return func(statement []byte) ([]byte, error) { return ed25519.Sign(key, statement), nil }
}

// renewable is a cluster in which the key of r2 is known.
func renewable(t *testing.T) (config.Cluster, ed25519.PrivateKey) {
	t.Helper()
	running := cluster(t, 1, 0)
	running.Rules = config.NewestRules
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	running.Replicas[1].PublicKey = public
	return running, key
}

func session(t *testing.T) ed25519.PublicKey {
	t.Helper()
	public, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	return public
}

// TestRenewal: a replica's permanent key gives it one session key after the other, and survives none of them.
func TestRenewal(t *testing.T) {
	t.Parallel()
	running, key := renewable(t)
	who := operators(1, "alice")
	for range 2 {
		new := session(t)
		d, err := reconfig.NewRenewal(running, who, 2, new, permanent(key))
		if err != nil {
			t.Fatal(err)
		}
		challenge := [32]byte{1}
		proof := ed25519.Sign(key, reconfig.LiveStatement(d, challenge))
		got, err := reconfig.ParseRenewal(d.Encode(), running, challenge, proof)
		if err != nil || got.Digest() != d.Digest() {
			t.Fatalf("the document is read as another one: %v", err)
		}
		if err := got.Check(running, who); err != nil {
			t.Fatal(err)
		}
		if _, err = reconfig.ParseRenewal(d.Encode(), running, [32]byte{2}, proof); err == nil {
			t.Error("the answer to another challenge will do")
		}
		running = got.Change.Next
		r, identity := running.Replicas[1], key.Public().(ed25519.PublicKey)
		if !r.PublicKey.Equal(new) || !identity.Equal(ed25519.PublicKey(r.Permanent())) {
			t.Errorf("r2 is %+v", r)
		}
		if err := d.Check(running, who); err == nil {
			t.Error("the same renewal can begin another epoch")
		}
	}
}

// TestFalseRenewals: a renewal changes one key, by the word of the permanent one, and nothing else.
func TestFalseRenewals(t *testing.T) {
	t.Parallel()
	running, key := renewable(t)
	_, stranger, _ := ed25519.GenerateKey(nil)
	who := operators(1, "alice")
	for name, x := range map[string]struct {
		running func(*config.Cluster)
		change  func(*reconfig.Change)
		key     ed25519.PrivateKey
		want    string
	}{
		"another key has signed": {key: stranger, want: "renewal.certificate: "},
		"release 1": {running: func(c *config.Cluster) { c.Rules = 1 },
			want: "renewal: key rotation needs rules 2"},
		"another limit": {change: func(c *reconfig.Change) { c.Next.Limits.Sessions++ }, want: "next: "},
		"another replica's key": {change: func(c *reconfig.Change) {
			c.Next.Replicas[0].PublicKey = session(t)
		}, want: "next: "},
		"other operators": {change: func(c *reconfig.Change) { c.Operators = operators(1, "bob") },
			want: "operators: "},
		"the permanent key itself": {change: func(c *reconfig.Change) {
			c.Next.Replicas[1] = running.Replicas[1]
		}, want: "renewal: r2 has had this key"},
		"no such replica": {change: func(c *reconfig.Change) { c.Renewal.Replica = 9 }, want: "renewal.replica: "},
	} {
		running := running
		if x.running != nil {
			x.running(&running)
		}
		if x.key == nil {
			x.key = key
		}
		d, err := reconfig.NewRenewal(running, who, 2, session(t), permanent(x.key))
		if err == nil && x.change != nil {
			c := d.Change
			c.Next.Replicas = append([]config.Replica(nil), c.Next.Replicas...)
			x.change(&c)
			d, err = reconfig.NewDocument(c)
		}
		if err == nil {
			err = d.Check(running, who)
		}
		named(t, name, err, x.want)
	}
}

// TestRenewalsAreKept: what a quorum has voted for is there when the cluster decides it, whoever wants other
// things, and nobody can have a replica keep documents without end.
func TestRenewalsAreKept(t *testing.T) {
	t.Parallel()
	running, key := renewable(t)
	who, c := operators(1, "alice"), open(t, t.TempDir())
	var kept []*reconfig.Document
	for {
		d, err := reconfig.NewRenewal(running, who, 2, session(t), permanent(key))
		if err != nil {
			t.Fatal(err)
		}
		if err = c.Propose(d, 0); err != nil {
			named(t, "one more", err, "renewal: r2 has had votes")
			break
		}
		if kept = append(kept, d); len(kept) > 10 {
			t.Fatal("a replica may have as many renewals as it likes")
		}
	}
	for i := range 8 {
		change := next(running)
		change.Next.Limits.Sessions += i
		if err := c.Propose(document(t, change, "alice"), 0); err != nil {
			t.Fatal(err)
		}
	}
	for _, d := range kept {
		if c.Find(d.Digest()) == nil {
			t.Error("a renewal is gone that may be decided")
		}
	}
}

// TestCleanedReplicaGetsOneMoreKey: an intruder in r2 has had votes for as many keys as a replica gets at once, and has
// used none. r2 is cleaned, and no other epoch begins. It gets a vote ten minutes after the last one, and only one.
func TestCleanedReplicaGetsOneMoreKey(t *testing.T) {
	t.Parallel()
	running, key := renewable(t)
	dir := t.TempDir()
	ask := func(c *reconfig.Chain) error {
		d, err := reconfig.NewRenewal(running, operators(1, "alice"), 2, session(t), permanent(key))
		if err != nil {
			t.Fatal(err)
		}
		return c.Propose(d, 0)
	}
	c := open(t, dir)
	for ask(c) == nil {
	}
	files, err := filepath.Glob(filepath.Join(dir, "epochs", "proposed-*.json"))
	if err != nil || len(files) == 0 {
		t.Fatal("nothing is kept", err)
	}
	before := time.Now().Add(-10 * time.Minute)
	for _, path := range files {
		if err := os.Chtimes(path, before, before); err != nil {
			t.Fatal(err)
		}
	}
	c = open(t, dir)
	if err := ask(c); err != nil {
		t.Errorf("r2 stays out: %v", err)
	}
	named(t, "another one", ask(c), "renewal: r2 has had votes")
}
