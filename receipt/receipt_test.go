package receipt_test

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/receipt"
)

func public(name string) ed25519.PublicKey { return gatewaytest.Key(name).Public().(ed25519.PublicKey) }

func operators(name string) reconfig.Operators {
	return reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public(name)}}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// history is a cluster from its first epoch on. Keys have names: those of the first replicas are r1 to r4.
type history struct {
	epochs    []config.Cluster // from 1
	operators []string         // of each
	changes   []*reconfig.Document
}

// newHistory has the last rules under which receipts need no rosters.
func newHistory() *history { return historyAt(7) }

func historyAt(rules int) *history {
	replicas := must(config.Layout(group.MustNew(1, 0), config.BasePort, nil, ""))
	for i := range replicas {
		replicas[i].PublicKey = public(fmt.Sprint("r", i+1))
	}
	first := config.Cluster{Name: "test", ID: [32]byte{1}, Epoch: 1, Rules: rules, F: 1,
		Auth: config.AuthReplica, Verification: config.VerificationRule, Proof: config.ProofList,
		Limits: config.DefaultLimits(), Replicas: replicas, Reset: config.ResetAutomatic}
	if l := &first.Limits; rules < 7 {
		l.OriginRate, l.ProposalRate, l.CheckpointInterval = 0, 0, 0
	}
	return &history{epochs: []config.Cluster{first}, operators: []string{"alice"}}
}

func (h *history) now() (config.Cluster, string) {
	return h.epochs[len(h.epochs)-1], h.operators[len(h.epochs)-1]
}

func (h *history) begin(d *reconfig.Document, operator string) *history {
	h.epochs, h.operators = append(h.epochs, d.Change.Next), append(h.operators, operator)
	h.changes = append(h.changes, d)
	return h
}

// change is one that the operator signs. then is the operator after it.
func (h *history) change(then string, edit func(*reconfig.Change)) *history {
	running, operator := h.now()
	c := reconfig.Change{Cluster: running.ID, Epoch: running.Epoch + 1, Before: running.Digest(), Next: running,
		Until: time.Unix(1, 0), Operators: operators(then)}
	c.Next.Epoch, c.Next.Replicas, c.Next.Survivors = c.Epoch, slices.Clone(running.Replicas), [32]byte{}
	edit(&c)
	d := must(reconfig.NewDocument(c))
	d.Sign(gatewaytest.Key(operator))
	return h.begin(d, then)
}

func (h *history) replace(id int, key, then string) *history {
	return h.change(then, func(c *reconfig.Change) { c.Next.Replicas[id-1].PublicKey = public(key) })
}

// renew gives a replica another session key, and says who the operator is.
func (h *history) renew(id int, session, operator string) *history {
	running, _ := h.now()
	certify := func(b []byte) ([]byte, error) { return ed25519.Sign(gatewaytest.Key(fmt.Sprint("r", id)), b), nil }
	return h.begin(must(reconfig.NewRenewal(running, operators(operator), id, public(session), certify)), operator)
}

func (h *history) survive(ordinal uint64) *history {
	running, operator := h.now()
	return h.change(operator, func(c *reconfig.Change) {
		c.Survivors = &reconfig.Survivors{Ordinal: ordinal, Digest: [32]byte{2}, Newest: 99, Form: reconfig.FormOf(running)}
	})
}

func (h *history) reset() *history {
	running, operator := h.now()
	roll := must(reconfig.NewRoll(running, reconfig.Operators{}))
	for id := 1; id <= 3; id++ {
		resigned := reconfig.Resign(gatewaytest.Key(fmt.Sprint("r", id)), running, id)
		roll.Hear(reconfig.Notice{Resigned: []reconfig.Resignation{resigned}})
	}
	d, _ := roll.Begins()
	return h.begin(d, operator)
}

func (h *history) all() (changes []receipt.Change) {
	for _, d := range h.changes {
		var c receipt.Change
		must(0, c.UnmarshalJSON(d.Encode()))
		changes = append(changes, c)
	}
	return changes
}

// trust is the cluster.toml and the operators.toml of an epoch. It accepts retired keys, which would otherwise hide
// the other checks.
func (h *history) trust(epoch int) receipt.Trust {
	return receipt.Trust{Cluster: h.epochs[epoch-1], Operators: operators(h.operators[epoch-1]).Keys, Quorum: 1,
		AcceptRetiredKeys: true}
}

// receipt is of ordinal 12 in an epoch, with the configuration of another one, and signed by r1, r2, … with these keys.
func (h *history) receipt(epoch uint32, of int, keys ...string) *receipt.Receipt {
	r := &receipt.Receipt{Cluster: h.epochs[0].ID, Epoch: epoch, Ordinal: 12, Index: 1, Client: [32]byte{7}, Seq: 5,
		Result: []byte("done"), Configuration: &h.epochs[of-1], Changes: h.all()}
	content := clientwire.AppendContent(nil, &clientwire.Reply{Epoch: r.Epoch, Ordinal: r.Ordinal, Index: r.Index,
		Client: r.Client, Seq: r.Seq, Result: r.Result})
	var tree clientwire.Tree
	var proof clientwire.Proof
	tree.Build([][]byte{[]byte("one"), content, []byte("another")})
	tree.Prove(1, &proof)
	for i, key := range keys {
		statement := clientwire.AppendStatement(nil, r.Cluster, group.ID(i+1), 3, tree.Root())
		r.Signatures = append(r.Signatures, client.Signature{Replica: i + 1, Count: 3, Index: 1,
			Path:      [][32]byte{proof.Path[0], proof.Path[1]},
			Signature: [64]byte(ed25519.Sign(gatewaytest.Key(key), statement))})
	}
	return r
}

// verify checks a receipt that has been in a file.
func verify(r *receipt.Receipt, t receipt.Trust) (receipt.Verdict, error) {
	return must(receipt.Read(bytes.NewReader(r.Encode()))).Verify(t)
}

func TestAlteredReceipts(t *testing.T) {
	t.Parallel()
	h := newHistory()
	want := receipt.Verdict{Signers: []int{1, 2}, Epoch: 1, F: 1, Basis: receipt.Trusted, Current: 2, Required: 2,
		CurrentEpoch: 1}
	if v, err := verify(h.receipt(1, 1, "r1", "r2"), h.trust(1)); err != nil || !reflect.DeepEqual(v, want) {
		t.Fatalf("%+v, %v", v, err)
	}
	for name, alter := range map[string]func(*receipt.Receipt){
		"result":          func(r *receipt.Receipt) { r.Result = []byte("gone") },
		"epoch":           func(r *receipt.Receipt) { r.Epoch-- },
		"ordinal":         func(r *receipt.Receipt) { r.Ordinal++ },
		"index":           func(r *receipt.Receipt) { r.Index++ },
		"client":          func(r *receipt.Receipt) { r.Client[0]++ },
		"number":          func(r *receipt.Receipt) { r.Seq++ },
		"path":            func(r *receipt.Receipt) { r.Signatures[0].Path = nil },
		"f signers":       func(r *receipt.Receipt) { r.Signatures = r.Signatures[:1] },
		"no signers":      func(r *receipt.Receipt) { r.Signatures = nil },
		"repeated signer": func(r *receipt.Receipt) { r.Signatures[1] = r.Signatures[0] },
		"renamed signer":  func(r *receipt.Receipt) { r.Signatures[1] = r.Signatures[0]; r.Signatures[1].Replica = 2 },
		"no member":       func(r *receipt.Receipt) { r.Signatures[1].Replica = 5 },
		"no replica":      func(r *receipt.Receipt) { r.Signatures[1].Replica = 258 },
	} {
		r := h.receipt(1, 1, "r1", "r2")
		alter(r)
		if v, err := verify(r, h.trust(1)); !errors.Is(err, receipt.ErrSignatures) || v.Signers != nil {
			t.Errorf("%s: %+v, %v", name, v, err)
		}
	}
	r, twin := h.receipt(1, 1, "r1", "r2"), h.trust(1) // with the same keys
	twin.Cluster.ID[0]++
	if _, err := verify(r, twin); !errors.Is(err, receipt.ErrCluster) {
		t.Errorf("another cluster: %v", err)
	}
	r.Cluster = twin.Cluster.ID
	if _, err := verify(r, twin); !errors.Is(err, receipt.ErrSignatures) {
		t.Errorf("said to be of another cluster: %v", err)
	}
}

// TestAfterChangesOfKeys: a receipt holds from every epoch of a cluster whose keys change, by the keys of its own epoch
// or a later one.
func TestAfterChangesOfKeys(t *testing.T) {
	t.Parallel()
	h := newHistory().renew(1, "s1", "alice").replace(2, "n2", "alice").renew(1, "t1", "alice")
	keys := [][]string{1: {"r1", "r2"}, {"s1", "r2"}, {"s1", "n2"}, {"t1", "n2"}}
	for signed := 1; signed <= 4; signed++ {
		for trusted := 1; trusted <= 4; trusted++ {
			want := receipt.Trusted
			if trusted < signed {
				want = receipt.Forward
			} else if trusted > signed {
				want = receipt.Backward
			}
			for _, epoch := range []uint32{1, uint32(signed)} {
				v, err := verify(h.receipt(epoch, signed, keys[signed]...), h.trust(trusted))
				if err != nil || v.Epoch != uint32(signed) || v.Basis != want {
					t.Errorf("of epoch %d, signed in %d, trusted %d: %+v, %v", epoch, signed, trusted, v, err)
				}
			}
		}
	}
	for name, r := range map[string]*receipt.Receipt{
		"keys of an epoch before": h.receipt(2, 1, "r1", "r2"), "keys of two epochs": h.receipt(1, 1, "r1", "n2"),
	} {
		if _, err := verify(r, h.trust(1)); !errors.Is(err, receipt.ErrSignatures) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for trusted, r := range map[int]*receipt.Receipt{4: h.receipt(1, 1, keys[1]...), 1: h.receipt(4, 4, keys[4]...)} {
		without := h.trust(trusted)
		without.Operators = nil
		if _, err := verify(r, without); !errors.Is(err, receipt.ErrChain) || !strings.Contains(err.Error(), "operators") {
			t.Errorf("trusted %d without operators: %v", trusted, err)
		}
		r.Changes = slices.Delete(r.Changes, 1, 2)
		if _, err := verify(r, h.trust(trusted)); !errors.Is(err, receipt.ErrChain) ||
			!strings.Contains(err.Error(), "missing") {
			t.Errorf("trusted %d with a gap: %v", trusted, err)
		}
	}
}

// TestAfterChangeOfOperators: those who come later have signed nothing of the past. One's own changes tell it.
func TestAfterChangeOfOperators(t *testing.T) {
	t.Parallel()
	h := newHistory().replace(1, "n1", "bob").replace(2, "n2", "bob")
	if v, err := verify(h.receipt(3, 3, "n1", "n2"), h.trust(1)); err != nil || v.Basis != receipt.Forward {
		t.Errorf("%+v, %v", v, err)
	}
	r, trust := h.receipt(1, 1, "r1", "r2"), h.trust(3)
	if _, err := verify(r, trust); !errors.Is(err, receipt.ErrChain) {
		t.Error(err)
	}
	r.Changes, trust.Changes = nil, h.all()
	if v, err := verify(r, trust); err != nil || v.Basis != receipt.Trusted || v.Epoch != 1 {
		t.Errorf("%+v, %v", v, err)
	}
}

// TestMadeUpChanges: changes whose digests fit lead nowhere without the right signatures, in neither direction.
func TestMadeUpChanges(t *testing.T) {
	t.Parallel()
	for _, rules := range []int{6, config.NewestRules} {
		madeUpChanges(t, func() *history { return historyAt(rules) })
	}
}

func madeUpChanges(t *testing.T, newHistory func() *history) {
	h := newHistory().renew(1, "s1", "alice")
	trust := h.trust(2)

	past := newHistory()
	past.epochs[0].Replicas[0].PublicKey, past.epochs[0].Replicas[1].PublicKey = public("x1"), public("x2")
	past.operators[0] = "mallory"
	past.change("alice", func(c *reconfig.Change) { c.Next = trust.Cluster })
	if err := reconfig.Linked(past.changes, trust.Cluster); (err == nil) != (trust.Cluster.Rules == 6) {
		t.Fatalf("under rules %d, the digests of a made-up past give %v", trust.Cluster.Rules, err)
	}
	renewed := newHistory() // r1 says that r2 had another key, too
	renewed.epochs[0].Replicas[1].PublicKey = public("x2")
	c := renewed.renew(1, "s1", "alice").changes[0].Change
	c.Next = trust.Cluster
	renewed.changes[0] = must(reconfig.NewDocument(c))

	future := newHistory().renew(1, "s1", "alice")
	future.operators[1] = "mallory"
	future.replace(2, "x2", "mallory")
	usurped := newHistory().renew(1, "s1", "alice").renew(1, "x1", "mallory").replace(2, "x2", "mallory")

	for name, r := range map[string]*receipt.Receipt{
		"a past":                       past.receipt(1, 1, "x1", "x2"),
		"a renewal of more than a key": renewed.receipt(1, 1, "r1", "x2"),
		"a future":                     future.receipt(3, 3, "s1", "x2"),
		"operators named by a renewal": usurped.receipt(4, 4, "x1", "x2"),
		"other keys for what is known": future.receipt(2, 3, "s1", "x2"),
	} {
		for _, known := range []receipt.Trust{trust, {Cluster: trust.Cluster}} {
			if v, err := verify(r, known); !errors.Is(err, receipt.ErrChain) {
				t.Errorf("%s: %+v, %v", name, v, err)
			}
		}
	}
}

// TestSignedButNotDecided: before rules 8, the added key of an abandoned change counts, but only for an earlier anchor.
func TestSignedButNotDecided(t *testing.T) {
	t.Parallel()
	h, dropped := newHistory().replace(2, "n2", "alice"), newHistory().replace(2, "x2", "alice")
	r := dropped.receipt(2, 2, "r1", "x2")
	if v, err := verify(r, h.trust(1)); err != nil || v.Basis != receipt.Forward {
		t.Errorf("%+v, %v", v, err)
	}
	own := h.trust(1)
	own.Changes = h.all()
	for _, trust := range []receipt.Trust{h.trust(2), own} {
		if v, err := verify(r, trust); !errors.Is(err, receipt.ErrChain) {
			t.Errorf("%+v, %v", v, err)
		}
	}
}

func TestGivenUp(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		h      *history
		epoch  uint32
		undone uint32
	}{
		"survivors have it":       {newHistory().survive(12), 1, 0},
		"survivors lack it":       {newHistory().survive(11), 1, 2},
		"ordered by survivors":    {newHistory().survive(11), 2, 0},
		"reset":                   {newHistory().reset(), 1, 2},
		"ordered after the reset": {newHistory().reset(), 2, 0},
	} {
		own := c.h.trust(2)
		own.Changes = c.h.all()
		for i, trust := range []receipt.Trust{c.h.trust(1), c.h.trust(2), own} {
			r := c.h.receipt(c.epoch, int(c.epoch), "r1", "r2")
			if i == 0 {
				r = withEvidence(r, c.h.changes, c.h.roster(2, "r1", "r2"))
			}
			if trust.Changes != nil {
				r.Changes = nil // whoever shows it would rather not mention them
			}
			v, err := verify(r, trust)
			if v.Undone != c.undone || len(v.Signers) != 2 || errors.Is(err, receipt.ErrUndone) != (c.undone != 0) {
				t.Errorf("%s, trust %d: %+v, %v", name, i, v, err)
			}
		}
	}
}

func TestWhatIsNoReceipt(t *testing.T) {
	t.Parallel()
	text := string(newHistory().renew(1, "s1", "alice").receipt(1, 1, "r1", "r2").Encode())
	if _, err := receipt.Read(strings.NewReader("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))); err != nil {
		t.Errorf("as Windows saves it: %v", err)
	}
	edit := func(old, now string) string { return strings.Replace(text, old, now, 1) }
	for says, bad := range map[string]string{
		"end of JSON":    text[:len(text)/2],
		`lacks "format"`: "{}",
		"newer version":  edit(`"version": 1,`, `"version": 4, "more": 1,`),
		"payload":        edit(`"seq"`, `"payload": "pay me", "seq"`),
		"64 hexadecimal": edit(`"client": "07`, `"client": "7`),
		"changes[1]":     edit(`"changes": [`, `"changes": [null,`),
		"configuration":  edit(`"configuration": "`, `"configuration": "\u001b`),
		"after top":      text + text,
	} {
		_, err := receipt.Read(strings.NewReader(bad))
		if !errors.Is(err, receipt.ErrFormat) || !strings.Contains(err.Error(), says) || len(config.Problems(err)) > 0 {
			t.Errorf("%s: %v", says, err)
		}
	}
	if _, err := receipt.New(client.Result{}); err == nil {
		t.Error("a receipt of a result without signatures")
	}
}

// endless is a file of blanks that never ends.
type endless struct{}

func (endless) Read(b []byte) (int, error) { return copy(b, bytes.Repeat([]byte{' '}, len(b))), nil }

func TestLargestReceipt(t *testing.T) {
	t.Parallel()
	if _, err := receipt.Read(endless{}); !errors.Is(err, receipt.ErrFormat) || !strings.Contains(err.Error(), "larger") {
		t.Error(err)
	}
}

// TestStoredReceipt: a receipt that a cluster has given holds with every later program. Its files never change.
func TestStoredReceipt(t *testing.T) {
	t.Parallel()
	dir := filepath.Join("testdata", "version1")
	r := must(receipt.Read(bytes.NewReader(must(os.ReadFile(filepath.Join(dir, "receipt.json"))))))
	v, err := r.Verify(must(receipt.LoadTrust(dir)))
	if err != nil || v.Basis != receipt.Forward || string(r.Result) != "close breaker 7" {
		t.Errorf("%+v, %v", v, err)
	}
}
