package cluster

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vnet"
)

// impostor answers what replicas ask, with the key of one that is compromised.
type impostor struct {
	state operator.State
	chain []*reconfig.Document
	asked chan struct{} // gets something for each question about its changes
}

var errImpostor = errors.New("no")

func (m *impostor) State() operator.State                                { return m.state }
func (m *impostor) Vote(*reconfig.Document) (v reconfig.Vote, err error) { return v, errImpostor }
func (m *impostor) Decide(context.Context, []byte) (uint64, error)       { return 0, errImpostor }
func (m *impostor) Find([32]byte) *reconfig.Document                     { return nil }

func (m *impostor) Chain(after uint32) (later []*reconfig.Document) {
	for _, d := range m.chain {
		if d.Change.Epoch > after {
			later = append(later, d)
		}
	}
	select {
	case m.asked <- struct{}{}:
	default:
	}
	return later
}

// serve answers at an address, with a key.
func (m *impostor) serve(tb testing.TB, address string, key ed25519.PrivateKey) {
	tb.Helper()
	cert, err := clientwire.Certificate(key)
	if err != nil {
		tb.Fatal(err)
	}
	cfg := clientwire.ServerTLS(cert)
	cfg.NextProtos = []string{clientwire.OperatorALPN}
	l, err := vnet.Listen("tcp", address)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { l.Close() })
	go func() {
		for {
			raw, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				conn := tls.Server(raw, cfg)
				if conn.HandshakeContext(tb.Context()) != nil {
					raw.Close()
					return
				}
				_ = operator.Serve(conn, m)
			}()
		}
	}()
}

// TestWithdrawnEmergency: operators took r3 and r4 for lost, and signed a change with which r1 and r2 go on. They came
// back, so all correct replicas refused it, and it expired. r2 is compromised and has kept it. In the next moment
// without a quorum it shows it to r1 and r3, which stay where they are.
func TestWithdrawnEmergency(t *testing.T) { vtime.Test(t, testWithdrawnEmergency) }

func testWithdrawnEmergency(t *testing.T) {
	skipIfShort(t)
	p, all := startPlan(t, 1, 0, durableReplicas)
	running := p.current()
	submitRounds(t, all[0], "before", 3)
	wantExecuted(t, 3, all...)
	lose(t, all[2:]...)
	from := p.seal(t, running, 1, 2)
	change := p.emergency(t, running, from, from.Ordinal, config.Edits{}).Change
	change.Until = time.Now()
	d := p.sign(t, change)
	all[2].open(t)
	all[3].open(t)
	submitRounds(t, all[0], "after", 5) // clients have these results
	if err := p.survive(t, running, 1, d); err == nil {
		t.Fatal("the change has expired, and r1 takes it")
	}
	key, address := p.Load(2).Key, running.Replicas[1].ClientAddress
	lose(t, all[1], all[3])
	m := &impostor{chain: []*reconfig.Document{d}, asked: make(chan struct{}, 8)}
	m.serve(t, address, key)
	for range 4 { // two of each replica, or all of one, which has thought about the first then
		select {
		case <-m.asked:
		case <-all[0].Done():
			t.Fatalf("r1, which is correct, has left its epoch: %v", all[0].Err())
		case <-all[2].Done():
			t.Fatalf("r3, which is correct, has left its epoch: %v", all[2].Err())
		case <-within(t).Done():
			t.Fatal("nobody asks")
		}
	}
	all[3].open(t)
	submitRounds(t, all[0], "later", 1)
	if s := all[0].Status(); s.Epoch != 1 {
		t.Errorf("r1 is in epoch %d", s.Epoch)
	}
}

// TestKeysOfFormerEpochs: with f+1 keys of an epoch, most of which are worth nothing any more, an attacker shows a
// replica that was away a change that no operator has signed. It is not believed.
func TestKeysOfFormerEpochs(t *testing.T) { vtime.Test(t, testKeysOfFormerEpochs) }

func testKeysOfFormerEpochs(t *testing.T) {
	p := newPlan(t, 1, 1, quick)
	running := p.current()
	change := p.unsigned(t, running, config.Edits{})
	change.Operators, change.Next.Replicas = testcluster.Operators(client.NewKey()), slices.Clone(running.Replicas)
	for i := range change.Next.Replicas[:5] {
		change.Next.Replicas[i].PublicKey, _, _ = ed25519.GenerateKey(nil)
	}
	d, err := reconfig.NewDocument(change)
	if err != nil {
		t.Fatal(err)
	}
	// The attacker is in r6's network. Here its cluster.toml has other addresses instead.
	m := &impostor{chain: []*reconfig.Document{d}, asked: make(chan struct{}, 8)}
	testcluster.Edit(t, p.ReplicaDir(6), func(c *config.Cluster, _ *config.Node) {
		for i := range c.Replicas[:5] {
			r := &c.Replicas[i]
			r.PeerAddress, r.ClientAddress = unusedAddress(t), unusedAddress(t)
			if i < 2 {
				m.serve(t, r.ClientAddress, p.Load(i+1).Key)
			}
		}
	})
	r := p.open(t, 6, echo)
	for range 6 { // both, and again
		select {
		case <-m.asked:
		case <-within(t).Done():
			t.Fatal("it does not ask")
		}
	}
	who, err := reconfig.ReadOperators(p.ReplicaDir(6))
	if s := r.Status(); s.Epoch != 1 || err != nil || !who.Keys[0].Equal(p.who.Keys[0]) {
		t.Errorf("r6 is in epoch %d, and its operators are %x (%v)", s.Epoch, who.Keys, err)
	}
}

var _ operator.Member = (*impostor)(nil)
