package receipt_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
	"github.com/primebft/prime/receipt"
)

// namedResult is signed by r1, r2, ..., each for its payload and in a batch of the largest size.
func namedResult(c config.Cluster, payloads ...string) client.Result {
	s := &client.Signed{Cluster: c.ID, Configuration: &c, Update: sha256.Sum256([]byte(payloads[0]))}
	content := clientwire.AppendContent(nil, &clientwire.Reply{Epoch: c.Epoch, Ordinal: 12, Index: 1, Seq: 5})
	for i, payload := range payloads {
		const replies = clientwire.MaxBatch / 2
		var tree clientwire.Tree
		var proof clientwire.Proof
		tree.BuildNamed(slices.Repeat([][]byte{content}, replies),
			slices.Repeat([]wire.Digest{sha256.Sum256([]byte(payload))}, replies))
		tree.Prove(0, &proof)
		statement := clientwire.AppendStatement(nil, c.ID, group.ID(i+1), 2*replies, tree.Root())
		one := client.Signature{Replica: i + 1, Count: 2 * replies,
			Signature: [64]byte(ed25519.Sign(gatewaytest.Key(fmt.Sprint("r", i+1)), statement))}
		for _, sibling := range proof.Path {
			one.Path = append(one.Path, sibling)
		}
		s.Signatures = append(s.Signatures, one)
	}
	return client.Result{Epoch: c.Epoch, Ordinal: 12, Index: 1, Seq: 5, Signed: s}
}

func TestReceiptNamesItsUpdate(t *testing.T) {
	t.Parallel()
	h := historyAt(8)
	result := namedResult(h.epochs[0], "open", "open")
	text := must(receipt.GetCompact(t.Context(), result)).Encode()
	for _, text := range [][]byte{text, must(receipt.New(result)).Encode()} {
		r := must(receipt.Read(bytes.NewReader(text)))
		if _, err := r.Verify(h.trust(1)); err != nil || r.CheckPayload([]byte("open")) != nil ||
			!errors.Is(r.CheckPayload([]byte("close")), receipt.ErrPayload) || !bytes.Equal(r.Encode(), text) {
			t.Errorf("%v: %s", err, text)
		}
	}
	named := fmt.Sprintf("%x", result.Signed.Update)
	zero := strings.Replace(string(text), named, strings.Repeat("0", 64), 1)
	if _, err := receipt.Read(strings.NewReader(zero)); !errors.Is(err, receipt.ErrFormat) {
		t.Errorf("the digest zero: %v", err)
	}
	for field, altered := range textfiletest.Ambiguous(text) {
		if _, err := receipt.Read(bytes.NewReader(altered)); !errors.Is(err, receipt.ErrFormat) {
			t.Errorf("field %s: %v", field, err)
		}
	}
	forged := must(receipt.GetCompact(t.Context(), namedResult(h.epochs[0], "close", "open")))
	if _, err := verify(forged, h.trust(1)); !errors.Is(err, receipt.ErrSignatures) ||
		forged.CheckPayload([]byte("close")) == nil {
		t.Errorf("only r1 has signed the payload: %v", err)
	}
}

// rosterKeeper is a replica that has dropped all documents.
type rosterKeeper struct {
	teller
	ledger *succession.Ledger
}

func (k rosterKeeper) Rosters() *succession.Ledger { return k.ledger }

// TestCompactReceiptAfterManyEpochs has 10,000 clients in its last epoch. r1 shows false rosters, and r2 none.
//
//make:test-slow
func TestCompactReceiptAfterManyEpochs(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.Test(t, testCompactReceiptAfterManyEpochs) // a fetch waits only briefly for the last replica
}

func testCompactReceiptAfterManyEpochs(t *testing.T) {
	const epochs, quiet = 300, 100 // only r1 changes its key in the first epochs
	ledgers := []*succession.Ledger{{}, {}, {}}
	ports := gatewaytest.New(t, group.MustNew(1, 0), func(id group.ID, cfg *gateway.Config) {
		cfg.Operator = func(conn net.Conn) { _ = operator.Serve(conn, rosterKeeper{ledger: ledgers[min(id.Index(), 2)]}) }
	})
	c, keys := historyAt(8).epochs[0], make([]ed25519.PrivateKey, 4)
	for i, r := range ports.Replicas {
		keys[i] = gatewaytest.Key(fmt.Sprint("first", i))
		c.Replicas[i].PublicKey, c.Replicas[i].ClientAddress = public(fmt.Sprint("first", i)), r.Address
	}
	var anchors []config.Cluster
	for c.Epoch < epochs {
		previous, i, name := succession.RosterOf(&c), int(c.Epoch%4), fmt.Sprint("key", c.Epoch)
		anchors, c.Replicas = append(anchors, c), slices.Clone(c.Replicas)
		if c.Epoch++; c.Epoch <= quiet {
			i = 0
		} else if c.Epoch > epochs-4 {
			name = fmt.Sprint("r", i+1)
		}
		for c.Epoch == epochs && len(c.Clients) < 10000 {
			c.Clients = append(c.Clients, sha256.Sum256(fmt.Append(nil, len(c.Clients))))
		}
		c.Replicas[i].PublicKey = public(name)
		next, signers := succession.RosterOf(&c), keys
		if next.Kind = succession.Ordinary; c.Epoch%50 == 1 {
			signers = keys[:1] // a later roster has to skip this one
		} else if c.Epoch == quiet/2 {
			next.Kind = succession.Forced
		}
		ledgers[2].Enter(previous, next, signers...)
		next.Kind = succession.Reset
		ledgers[0].Enter(previous, next, keys[0])
		keys[i] = gatewaytest.Key(name)
	}
	chain, _ := ledgers[2].Covering(epochs)
	if len(chain) > (epochs-quiet)/2 || chain[0].Kind != succession.Forced {
		t.Errorf("%d rosters, the first of epoch %d", len(chain), chain[0].Epoch)
	}
	compact := must(receipt.GetCompact(t.Context(), namedResult(c, "x", "x")))
	if size := len(compact.Encode()); size > 4000+1000*len(chain) {
		t.Errorf("%d bytes with %d rosters", size, len(chain))
	}
	for _, anchor := range slices.Concat(anchors[:1], anchors[quiet-3:quiet+3], anchors[245:255], anchors[epochs-8:]) {
		if v, err := verify(compact, receipt.Trust{Cluster: anchor}); err != nil || v.Epoch != epochs {
			t.Errorf("from epoch %d: %+v, %v", anchor.Epoch, v, err)
		}
	}
	first := receipt.Trust{Cluster: anchors[0]}
	if _, err := verify(must(receipt.GetFull(t.Context(), namedResult(c, "x", "x"))), first); err != nil {
		t.Errorf("a receipt of version 1: %v", err)
	}
	compact.Seq++
	if _, err := verify(compact, first); !errors.Is(err, receipt.ErrSignatures) {
		t.Errorf("a modified receipt: %v", err)
	}
}

// TestStoredCompactReceipt: a compact receipt from a real cluster stays valid. Its files never change.
func TestStoredCompactReceipt(t *testing.T) {
	t.Parallel()
	r := must(receipt.Read(bytes.NewReader(must(os.ReadFile("testdata/version2/receipt.json")))))
	v, err := r.Verify(must(receipt.LoadTrust("testdata/version2")))
	if err != nil || v.Basis != receipt.Forward || r.Update != sha256.Sum256([]byte("x")) {
		t.Errorf("%+v, %v", v, err)
	}
}
