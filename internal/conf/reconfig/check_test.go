package reconfig_test

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// named demands one error that says in which field what is wrong, and what to do.
func named(t *testing.T, name string, err error, want string) {
	t.Helper()
	problems := config.Problems(err)
	if len(problems) != 1 || problems[0].Field == "" || problems[0].Remedy == "" || len(err.Error()) > 500 ||
		!strings.Contains(err.Error(), want) {
		t.Errorf("%s: %v; want: %s", name, err, want)
	}
}

// TestCheck: a change that cannot follow the running configuration is refused by name.
func TestCheck(t *testing.T) {
	t.Parallel()
	running, who := cluster(t, 1, 0), operators(2, "alice", "bob", "carol")
	for name, x := range map[string]struct {
		change  func(*reconfig.Change)
		signers string // alice and bob if empty
		want    string
	}{
		"another cluster": {change: func(c *reconfig.Change) { c.Cluster[0]++; c.Next.ID[0]++ },
			want: "cluster: the change is for"},
		"the same epoch": {change: func(c *reconfig.Change) { c.Epoch--; c.Next.Epoch-- },
			want: "epoch: the change begins epoch 1"},
		"a later epoch": {change: func(c *reconfig.Change) { c.Epoch++; c.Next.Epoch++ },
			want: "epoch: the change begins epoch 3"},
		"an older cluster.toml": {change: func(c *reconfig.Change) { c.Before = c.Next.Digest() },
			want: "before: the change is based on another configuration"},
		"too few operators": {signers: "carol", want: "have 1 more operators sign it"},
		"a stranger":        {signers: "alice bob dave", want: "signatures[3]: "},
		"who is absent twice": {change: func(c *reconfig.Change) { c.Absent = []int{2, 2} },
			want: "absent[2]: "},
		"who is no replica": {change: func(c *reconfig.Change) { c.Absent = []int{5} }, want: "absent[1]: "},
		"no quorum is left": {change: func(c *reconfig.Change) { c.Absent = []int{1, 4} }, want: "list at most 1 replicas"},
		"too many new replicas": {change: func(c *reconfig.Change) { rekey(&c.Next, "x", 1, 2) },
			want: "next.replica: 2 replicas of the running epoch remain"},
		"no room for a decision": {change: func(c *reconfig.Change) { c.Next.Limits.UpdateBytes = 100 },
			want: "next.limits.update_bytes: "},
	} {
		c := next(running)
		if x.change != nil {
			x.change(&c)
		}
		if x.signers == "" {
			x.signers = "alice bob"
		}
		d := document(t, c, strings.Fields(x.signers)...)
		named(t, name, d.Check(running, who), x.want)
	}
	good := next(running)
	good.Absent = []int{4}
	rekey(&good.Next, "x", 4)
	if err := document(t, good, "carol", "bob").Check(running, who); err != nil {
		t.Error(err)
	}
	named(t, "operators who cannot sign", document(t, good).Check(running, reconfig.Operators{}), "operators.toml: ")
}

// rekey gives replicas new keys.
func rekey(c *config.Cluster, name string, ids ...int) {
	c.Replicas = slices.Clone(c.Replicas)
	for _, id := range ids {
		c.Replicas[id-1].PublicKey = public(name + string(rune('0'+id)))
	}
}

// TestSignatures: whoever changes a signed document, or signs it twice, is found out. How its JSON is laid out makes no
// difference.
func TestSignatures(t *testing.T) {
	t.Parallel()
	running, who := cluster(t, 1, 0), operators(2, "alice", "bob")
	d := document(t, next(running), "alice", "alice", "bob")
	text := string(d.Encode())
	if n := strings.Count(text, `"signature":`); n != 2 {
		t.Errorf("%d signatures", n)
	}
	for name, x := range map[string]struct{ old, new, want string }{
		"as it is":     {},
		"on one line":  {old: "\n", new: " "},
		"on Windows":   {old: "\n", new: "\r\n"},
		"until":        {old: `"2030-`, new: `"2031-`, want: "signatures[1]: "},
		"absent":       {old: `"operators": {`, new: `"absent": [1], "operators": {`, want: "signatures[1]: "},
		"a comment":    {old: "# The replicas, by", new: "# The replicas by", want: "signatures[1]: "},
		"an address":   {old: `127.0.0.1:7100`, new: `127.0.0.1:7190`, want: "signatures[1]: "},
		"signed twice": {old: signer("bob"), new: signer("alice"), want: "signatures[2]: "},
	} {
		changed := strings.ReplaceAll(text, x.old, x.new)
		if x.old != "" && changed == text {
			t.Errorf("%s: nothing has changed", name)
		}
		read, err := reconfig.ParseDocument(reconfig.Rehashed([]byte(changed)))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if err = read.Check(running, who); x.want == "" && err != nil {
			t.Errorf("%s: %v", name, err)
		} else if x.want != "" {
			named(t, name, err, x.want)
		}
		if same := read.Digest() == d.Digest(); same != (x.want == "" || name == "signed twice") {
			t.Errorf("%s: the digest is the same: %v", name, same)
		}
	}
}

// signer is how a document names who made a signature.
func signer(name string) string { return fmt.Sprintf(`"operator": "%x"`, []byte(public(name))) }

// TestImpossibleChanges: what no cluster could change to makes no document.
func TestImpossibleChanges(t *testing.T) {
	t.Parallel()
	running := cluster(t, 1, 0)
	for want, change := range map[string]func(*reconfig.Change){
		"next.id: ":    func(c *reconfig.Change) { c.Next.ID[0]++ },
		"next.epoch: ": func(c *reconfig.Change) { c.Next.Epoch++ },
		"replica[2].public_key:": func(c *reconfig.Change) {
			rekey(&c.Next, "r", 1)
			c.Next.Replicas[1].PublicKey = public("r1")
		},
		"replica: 4 replicas are": func(c *reconfig.Change) { c.Next.K = 1 },
		"a newer version":         func(c *reconfig.Change) { c.Next.Rules = config.NewestRules + 1 },
		"until: ":                 func(c *reconfig.Change) { c.Until = time.Date(2400, 1, 1, 0, 0, 0, 0, time.UTC) },
		"until: 0001":             func(c *reconfig.Change) { c.Until = time.Time{} },
		"absent: 65 replicas":     func(c *reconfig.Change) { c.Absent = make([]int, 65) },
		"operators.keys: 0 are":   func(c *reconfig.Change) { c.Operators = reconfig.Operators{} },
		"operators.quorum: a quorum of 2 is impossible with 1": func(c *reconfig.Change) { c.Operators.Quorum = 2 },
		"operators.keys[2]: ":    func(c *reconfig.Change) { c.Operators = operators(1, "bob", "bob") },
		"operators.keys: 65 are": func(c *reconfig.Change) { c.Operators.Keys = make([]ed25519.PublicKey, 65) },
	} {
		c := next(running)
		change(&c)
		d, err := reconfig.NewDocument(c)
		if d != nil {
			t.Errorf("%s: there is a document", want)
		}
		named(t, "", err, want)
	}
}

// TestOtherFiles: what is not a change is refused in so many words.
func TestOtherFiles(t *testing.T) {
	t.Parallel()
	good := document(t, next(cluster(t, 0, 0)), "alice").Encode()
	const list = `"signatures": [`
	for name, x := range map[string]struct{ text, want string }{
		"nothing":         {"", "not a reconfiguration document"},
		"a cluster.toml":  {string(cluster(t, 0, 0).Encode()), "not a reconfiguration document"},
		"an empty object": {"{}", "it has no version"},
		"a later form":    {`{"version": 5, "change": 1, "next": []}`, "use a newer version of Prime"},
		"many signatures": {strings.Replace(string(good), list, list+strings.Repeat("{},", 1<<15), 1), "more than 128 KiB"},
		"a long file":     {strings.Repeat(" ", reconfig.MaxDocument) + string(good), "too large for"},
		"half a file":     {string(good[:len(good)/2]), "not a reconfiguration document"},
		"deep brackets":   {strings.Repeat("[", 1<<20), "not a reconfiguration document"},
	} {
		d, err := reconfig.ParseDocument([]byte(x.text))
		if d != nil || err == nil || !strings.Contains(err.Error(), x.want) || len(err.Error()) > 500 {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := reconfig.ParseDocument(bytes.TrimSpace(good)); err != nil {
		t.Error(err)
	}
}
