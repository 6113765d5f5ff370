package reconfig_test

import (
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// renewal is a renewal of r2, and its new session key.
func renewal(t *testing.T, running config.Cluster, key ed25519.PrivateKey) (*reconfig.Document, ed25519.PrivateKey) {
	t.Helper()
	public, session, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	d, err := reconfig.NewRenewal(running, operators(1, "alice"), 2, public, permanent(key))
	if err != nil {
		t.Fatal(err)
	}
	return d, session
}

// TestSessionKeysIntroduceThemselves: a replica gets a vote only for a key that it has. The signature that shows that
// makes no difference to what the change is called, and nobody needs it once the cluster has decided.
func TestSessionKeysIntroduceThemselves(t *testing.T) {
	t.Parallel()
	running, key := renewable(t)
	who := operators(1, "alice")
	d, session := renewal(t, running, key)
	digest := d.Digest()
	named(t, "nobody has signed", d.CheckVote(running, who), "renewal.introduction: ")
	d.Introduce(running, key)
	named(t, "another key has signed", d.CheckVote(running, who), "renewal.introduction: ")
	other, _ := renewal(t, running, key)
	other.Introduce(running, session)
	named(t, "for another key", other.CheckVote(running, who), "renewal.introduction: ")
	d.Introduce(running, session)
	read, err := reconfig.ParseDocument(d.Encode())
	if err == nil {
		err = read.CheckVote(running, who)
	}
	if err != nil || read.Digest() != digest {
		t.Fatalf("%v; the digest is the same: %v", err, read.Digest() == digest)
	}
	d.Change.Renewal.Introduction = nil // as release 2 passes it on
	if read, err = reconfig.ParseDocument(d.Encode()); err != nil || read.Check(running, who) != nil ||
		read.Digest() != digest {
		t.Errorf("what the cluster has decided is refused: %v", err)
	}
}

// TestRenewalsMoveNobody: no vote lets a replica that is renewed change addresses. Once the cluster has decided, a
// replica whose own cluster.toml has others follows it.
func TestRenewalsMoveNobody(t *testing.T) {
	t.Parallel()
	running, key := renewable(t)
	who := operators(1, "alice")
	d, session := renewal(t, running, key)
	d.Introduce(running, session)
	edited := running
	edited.Replicas = append([]config.Replica(nil), running.Replicas...)
	edited.Replicas[0].ClientAddress = "h:1"
	if err := d.Check(edited, who); err != nil {
		t.Errorf("a replica with another address of r1 cannot follow: %v", err)
	}
	named(t, "another address", d.CheckVote(edited, who), "next: a key rotation may change only")
}

// TestVotesForKeys: no vote gives somebody a key that has another role, or that nobody can have. What a cluster has
// already may stay.
func TestVotesForKeys(t *testing.T) {
	t.Parallel()
	running, who := cluster(t, 1, 0), operators(1, "alice")
	running.Clients = [][32]byte{[32]byte(public("carol")), [32]byte(public("alice"))}
	impossible := [32]byte{2}
	for name, x := range map[string]struct {
		change func(*reconfig.Change)
		want   string
	}{
		"a client becomes a replica": {func(c *reconfig.Change) {
			rekey(&c.Next, "x", 3)
			c.Next.Replicas[2].PublicKey = public("carol")
		}, "next.replica[3].public_key: it is the same key as next.clients[1]"},
		"an operator becomes a replica": {func(c *reconfig.Change) {
			rekey(&c.Next, "x", 3)
			c.Next.Replicas[2].PublicKey = public("bob")
			c.Operators = operators(1, "alice", "bob")
		}, "next.replica[3].public_key: it is the same key as operators.keys[2]"},
		"a client that nobody can be": {func(c *reconfig.Change) {
			c.Next.Clients = append(c.Next.Clients[:2:2], impossible)
		}, "next.clients[3]: not a valid public key"},
	} {
		c := next(running)
		c.Operators = who
		x.change(&c)
		named(t, name, document(t, c, "alice").CheckVote(running, who), x.want)
	}
	if err := document(t, next(running), "alice").CheckVote(running, who); err != nil {
		t.Errorf("a cluster whose operator is a client cannot change: %v", err)
	}
}

// rewritten is a renewal whose next cluster.toml its replica has changed, and the proof that it wants that.
func rewritten(t *testing.T, d *reconfig.Document, key ed25519.PrivateKey, challenge [32]byte,
	rewrite func(next string) string) (text, proof []byte) {
	t.Helper()
	fields := map[string]any{}
	err := json.Unmarshal(d.Encode(), &fields)
	if err == nil {
		fields["next"] = rewrite(fields["next"].(string))
		text, err = json.Marshal(fields)
	}
	if err != nil {
		t.Fatal(err)
	}
	text = reconfig.Rehashed(text)
	outside, err := reconfig.Outside(text)
	if err != nil {
		t.Fatal(err)
	}
	return text, ed25519.Sign(key, reconfig.LiveStatement(outside, challenge))
}

// TestRenewalsAreShort: whoever renews itself cannot leave long comments on the disks of all replicas, nor a key that
// stops them.
func TestRenewalsAreShort(t *testing.T) {
	t.Parallel()
	alice := key("alice")
	running, key := renewable(t)
	d, session := renewal(t, running, key)
	own := hex.EncodeToString(session.Public().(ed25519.PublicKey))
	pad := func(beyond int) func(string) string { // the limit must not depend on the release
		return func(next string) string {
			return next + strings.Repeat("#", len(running.EncodeSigned())+16<<10+beyond-len(next))
		}
	}
	for want, rewrite := range map[string]func(string) string{
		"":                                       pad(0),
		"next: the next cluster.toml has 19 KiB": pad(1),
		"next: the next cluster.toml has 4095 KiB": func(next string) string {
			return next + "#" + strings.Repeat("x", 4<<20-len(next)-2)
		},
		"replica[2].public_key: it is a point of low order": func(next string) string {
			return strings.ReplaceAll(next, own, "01"+strings.Repeat("00", 31))
		},
	} {
		challenge := [32]byte{1}
		text, proof := rewritten(t, d, key, challenge, rewrite)
		_, err := reconfig.ParseRenewal(text, running, challenge, proof)
		if want != "" {
			named(t, want, err, want)
		} else if err != nil {
			t.Error(err)
		}
	}
	change := next(running)
	text := strings.Replace(string(document(t, change).Encode()), "# The replicas, by",
		"# "+strings.Repeat("x", 20<<10)+"\\n# The replicas, by", 1)
	long, err := reconfig.ParseDocument(reconfig.Rehashed([]byte(text)))
	if err != nil {
		t.Fatal(err)
	}
	long.Sign(alice)
	named(t, "a long change of operators", long.CheckVote(running, operators(1, "alice")), "next: the next cluster.toml")
}
