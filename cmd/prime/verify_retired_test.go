package main

import (
	"crypto/ed25519"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/receipt"
)

func TestVerifyMarksTheOutputOfAnUndoneReceipt(t *testing.T) {
	t.Parallel()
	for refusal, want := range map[error]string{nil: "cluster demo has executed", receipt.ErrUndone: "NOT VALID"} {
		var out strings.Builder
		v := &verified{Holds: refusal == nil, Signed: &signedView{}}
		err := new(verifyCmd).print(&globals{out: &out}, v, "demo", refusal)
		if !strings.HasPrefix(out.String(), want) || (err == nil) != v.Holds {
			t.Errorf("%v: got %v, and:\n%s", refusal, err, &out)
		}
	}
}

func TestVerifyWithRetiredKeys(t *testing.T) {
	t.Parallel()
	c := serveForReceipts(t)
	wantResult(t, c.submitWithReceipt("receipt.json", "x"), exitDone)
	wantResult(t, c.submitWithReceipt("full.json", "--full", "x"), exitDone)
	running := c.now()
	next, err := running.Edit(config.Edits{})
	if err != nil {
		t.Fatal(err)
	}
	next.Epoch++
	for i := range next.Replicas {
		next.Replicas[i].PublicKey = gatewaytest.Key(strings.Repeat("n", i+1)).Public().(ed25519.PublicKey)
	}
	d, err := reconfig.NewDocument(reconfig.Change{Cluster: next.ID, Epoch: next.Epoch, Before: running.Digest(),
		Next: next, Until: reconfig.Forever, Operators: *c.seats[0].operators})
	if err == nil {
		err = os.Mkdir(c.path("epochs"), 0o700)
	}
	if err == nil {
		err = os.WriteFile(c.path("epochs/2.json"), d.Encode(), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"verify", "--dir", c.dir, c.path("receipt.json")}
	wantResult(t, command(args...), exitFailed, "--accept-retired-keys")
	if out := must(t, append(args, "--accept-retired-keys")...); !strings.Contains(out,
		"0 of these keys as of epoch 2, 2 required; too few to exclude a forgery") {
		t.Error(out)
	}
	for payload, reason := range map[string]string{"x": "retired", "y": "payload"} {
		r := command(append(args, "--json", "--payload", payload)...)
		if v := decode[verified](t, r.out); r.code != exitFailed || v.Reason != reason || v.Signed != nil {
			t.Errorf("%s: %+v", payload, r)
		}
	}

	// In a cluster directory with a current cluster.toml, only the replicas have the change.
	operator := gatewaytest.Key("operator")
	operators := reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{operator.Public().(ed25519.PublicKey)}}
	d.Sign(operator)
	err = errors.Join(os.MkdirAll(c.path("current/r1/epochs"), 0o700),
		os.WriteFile(c.path("current/cluster.toml"), d.Change.Next.Encode(), 0o600),
		os.WriteFile(c.path("current/operators.toml"), operators.Encode(), 0o600),
		os.WriteFile(c.path("current/r1/node.toml"), nil, 0o600),
		os.WriteFile(c.path("current/r1/epochs/2.json"), d.Encode(), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	args = []string{"verify", "--dir", c.path("current"), c.path("full.json")}
	wantResult(t, command(args...), exitFailed, "--accept-retired-keys")
	must(t, append(args, "--accept-retired-keys")...)
}

// A forced change can keep all keys, so only the replicas' directories show that it has discarded an update.
func TestVerifyFindsRollbackInClusterDirectory(t *testing.T) {
	t.Parallel()
	c := serveForReceipts(t)
	wantResult(t, c.submitWithReceipt("kept.json", "x"), exitDone)
	wantResult(t, c.submitWithReceipt("discarded.json", "y"), exitDone)
	operator := gatewaytest.Key("operator")
	operators := reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{operator.Public().(ed25519.PublicKey)}}
	first, next := c.now(), c.now()
	next.Epoch++
	d, key, err := reconfig.NewForced(reconfig.Change{Cluster: next.ID, Epoch: next.Epoch, Before: first.Digest(),
		Next: next, Until: reconfig.Forever, Operators: operators,
		Survivors: &reconfig.Survivors{Ordinal: 1, Digest: [32]byte{1}, Newest: 2, Form: reconfig.FormOf(first)},
	}, [32]byte{1})
	if err != nil {
		t.Fatal(err)
	}
	d.Sign(operator)
	err = errors.Join(os.MkdirAll(c.path("plant/r1"), 0o700),
		os.WriteFile(c.path("plant/operators.toml"), operators.Encode(), 0o600),
		os.WriteFile(c.path("plant/r1/node.toml"), nil, 0o600))
	chain, opening := reconfig.OpenChain(c.path("plant/r1"))
	if err = errors.Join(err, opening); err == nil {
		err = chain.Begin(d.WithCompletion(key.Complete()))
	}
	for _, trusted := range []config.Cluster{first, d.Change.Next} {
		if err := errors.Join(err, os.WriteFile(c.path("plant/cluster.toml"), trusted.Encode(), 0o600)); err != nil {
			t.Fatal(err)
		}
		must(t, "verify", "--dir", c.path("plant"), c.path("kept.json"))
		wantResult(t, command("verify", "--dir", c.path("plant"), c.path("discarded.json")), exitFailed, "rolled")
	}
	err = errors.Join(os.MkdirAll(c.path("plant/r2"), 0o700), os.WriteFile(c.path("plant/r2/node.toml"), nil, 0o600),
		os.WriteFile(c.path("plant/r2/epochs"), nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	wantResult(t, command("verify", "--dir", c.path("plant"), c.path("kept.json")), exitDone, "r2 has recorded")
}
