//go:build !race

package replica

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/server/ownclient"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%.1000v", err)
	}
}

func publicKey(name string) ed25519.PublicKey {
	return gatewaytest.Key(name).Public().(ed25519.PublicKey)
}

// bulky is an application with the largest results for updates that begin with "large", and for all queries.
type bulky struct{ result []byte }

func (b bulky) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		if bytes.HasPrefix(r.Payload, []byte("large")) {
			return b.result
		}
		return nil
	}).Deliver(batch)
}

func (b bulky) Query([]byte) ([]byte, bool)        { return b.result, true }
func (b bulky) Snapshot() (app.Snapshot, error)    { return b, nil }
func (b bulky) WriteTo(w io.Writer) (int64, error) { return bytes.NewReader(b.result).WriteTo(w) }
func (bulky) Restore(io.Reader) error              { return nil }
func (bulky) Release()                             {}

// fullMember is a running replica with full tables. One replica alone orders updates; it cannot have 64 peers or have
// lived through thousands of epochs, so its chain and its roll are built beside it.
type fullMember struct {
	member
	operators reconfig.Operators
	chain     *reconfig.Chain
	largest   *reconfig.Document // the last of the chain; all operators have signed it
	roll      *reconfig.Roll
}

func (m *fullMember) Chain(after uint32) []*reconfig.Document { return m.chain.Served(after) }
func (m *fullMember) Find(change [32]byte) *reconfig.Document { return m.chain.Find(change) }

func (m *fullMember) Reset(_ uint32, heard reconfig.Notice) (reconfig.Notice, error) {
	m.roll.Hear(heard)
	return m.roll.Notice(), nil
}

func openFull(t *testing.T) *fullMember {
	peers, clients := transporttest.Listen(t), transporttest.Listen(t)
	c := config.Cluster{Name: "test", Auth: config.AuthClient, Rules: config.NewestRules, Limits: config.DefaultLimits(),
		AllowReplicaUpdates: true,
		Replicas:            []config.Replica{{ID: 1, PeerAddress: peers.Addr().String(), ClientAddress: clients.Addr().String()}},
		Readers:             [][32]byte{[32]byte(publicKey("client"))}, Clients: [][32]byte{[32]byte(publicKey("client"))}}
	c.Limits.CheckpointOrdinals = 256
	n := config.Local()
	n.Queues.WatchBytes, n.Queues.ReplyBytes = 2<<20, 4<<20
	dir := filepath.Join(t.TempDir(), "cluster")
	c, err := config.Create(dir, c, n)
	check(t, err)
	for key := ([32]byte{}); len(c.Clients) < 58_000; c.Clients = append(c.Clients, key) {
		key = sha256.Sum256(key[:])
	}
	check(t, os.WriteFile(filepath.Join(dir, "r1", config.ClusterFile), c.Encode(), 0o600))
	m := &fullMember{operators: reconfig.Operators{Quorum: 64}}
	for i := range m.operators.Quorum {
		m.operators.Keys = append(m.operators.Keys, publicKey(fmt.Sprint("operator", i)))
	}
	check(t, os.WriteFile(filepath.Join(dir, "r1", reconfig.OperatorsFile), m.operators.Encode(), 0o600))
	cfg, err := config.Load(filepath.Join(dir, "r1"))
	check(t, err)
	r, err := Open(cfg, bulky{make([]byte, clientwire.MaxResult)},
		Options{Log: slog.New(slog.DiscardHandler), Peers: peers, Clients: clients})
	check(t, err)
	t.Cleanup(func() { _ = r.CloseNow() })
	check(t, r.Ready(t.Context()))
	m.member = member{r.epoch.Load(), r}
	m.fillStream(t)
	m.fillChain(t)

	crowd := cfg.Cluster
	crowd.F, crowd.Reset, crowd.Replicas = 21, config.ResetAutomatic, nil
	for id := 1; id <= 64; id++ {
		crowd.Replicas = append(crowd.Replicas, config.Replica{ID: id, PublicKey: publicKey(fmt.Sprint("r", id))})
	}
	m.roll, err = reconfig.NewRoll(crowd, m.operators)
	check(t, err)
	return m
}

// fillStream orders more results and records than the caches hold, and ordinals for a checkpoint.
func (m *fullMember) fillStream(t *testing.T) {
	submit := func(payload string) {
		if _, err := m.replica.own.Do(t.Context(), ownclient.Request{Payload: []byte(payload)}); err != nil {
			t.Error(err)
		}
	}
	var clients sync.WaitGroup
	for range 8 {
		clients.Go(func() { submit("large") })
	}
	clients.Wait()
	for range 300 {
		submit("small")
	}
	for range 40 {
		submit(strings.Repeat("x", m.cfg.Cluster.Limits.UpdateBytes))
	}
	wait.Until(t, "a checkpoint is stable", func() bool {
		c, _ := m.node.Checkpoint()
		return c.Ordinal > 0
	})
}

// fillChain writes 32 MiB of changes, as a replica counts them: many small ones, and then the largest.
func (m *fullMember) fillChain(t *testing.T) {
	dir, next := t.TempDir(), m.cfg.Cluster
	check(t, os.Mkdir(filepath.Join(dir, "epochs"), 0o700))
	document := func(before [32]byte, next config.Cluster, operators reconfig.Operators) *reconfig.Document {
		d, err := reconfig.NewDocument(reconfig.Change{Cluster: next.ID, Epoch: next.Epoch, Before: before, Next: next,
			Until: time.Unix(4e9, 0), Operators: operators})
		check(t, err)
		return d
	}
	write := func(text string) {
		check(t, os.WriteFile(filepath.Join(dir, "epochs", fmt.Sprint(next.Epoch, ".json")), []byte(text), 0o600))
	}
	const placeholder = 987654321
	marker := [32]byte{0xab, 0xcd}
	next.Epoch, next.Clients = placeholder, nil
	// Under rules 6 the documents do not contain their own digests, so a template can produce them.
	next.Rules, next.Limits.OriginRate, next.Limits.ProposalRate, next.Limits.CheckpointInterval = 6, 0, 0, 0
	small := document(marker, next, reconfig.Operators{Quorum: 1, Keys: m.operators.Keys[:1]})
	template, before := string(small.Encode()), marker
	next.Epoch = 2
	for size := 0; size < 28<<20; size += small.Size() + 2<<10 {
		write(strings.NewReplacer(fmt.Sprint(placeholder), fmt.Sprint(next.Epoch), hex.EncodeToString(marker[:]),
			hex.EncodeToString(before[:])).Replace(template))
		before = next.Digest()
		next.Epoch++
	}
	next.Rules, next.Limits, next.Clients = m.cfg.Cluster.Rules, m.cfg.Cluster.Limits, m.cfg.Cluster.Clients
	next.RulesSince = next.Epoch
	m.largest = document(before, next, m.operators)
	for i := range m.operators.Keys {
		m.largest.Sign(gatewaytest.Key(fmt.Sprint("operator", i)))
	}
	write(string(m.largest.Encode()))
	var err error
	m.chain, err = reconfig.OpenChain(dir)
	check(t, err)
}
