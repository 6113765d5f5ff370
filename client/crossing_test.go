package client_test

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/quota"
)

// crossing is the ports of a cluster that keep their connections, and one client.
type crossing struct {
	changing
	t         *testing.T
	epochs    []config.Cluster
	documents []*reconfig.Document
	alice     *client.Client
	saved     chan config.Cluster
	accepted  uint64       // by earlier gateways, less the client's first connections
	requests  atomic.Int64 // on idle connections
	// answers reports whether a replica, given by index, answers a request on an idle connection.
	answers func(i int, request string) bool
}

func onCrossing(t *testing.T, name string, test func(*crossing)) {
	t.Run(name, func(t *testing.T) {
		vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
			c := &crossing{t: t, saved: make(chan config.Cluster, 10), answers: func(int, string) bool { return true }}
			c.Cluster = gatewaytest.New(t, four(), func(_ group.ID, cfg *gateway.Config) {
				c.members = append(c.members, &teller{})
				cfg.Idle, cfg.AdmitReader = gateway.NewIdle(t.Context(), 8), anybody
			})
			c.epochs = []config.Cluster{c.first()}
			cfg := client.FromCluster(c.first(), gatewaytest.Key("alice"))
			cfg.OnChange, cfg.SkipEpochs = func(next config.Cluster) { c.saved <- next }, true
			c.alice = dial(t, cfg)
			all(t, c.alice)
			c.accepted -= c.dials()
			test(c)
		})
	})
}

// decide adds an epoch that no replica runs yet.
func (c *crossing) decide(edit func(*config.Cluster)) {
	before := c.epochs[len(c.epochs)-1]
	next := before
	next.Epoch, next.Replicas = before.Epoch+1, slices.Clone(before.Replicas)
	edit(&next)
	d, err := reconfig.NewDocument(reconfig.Change{
		Cluster: next.ID, Epoch: next.Epoch, Before: before.Digest(), Next: next, Until: time.Now().Add(time.Hour),
		Operators: reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{next.Replicas[0].PublicKey}},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	c.epochs, c.documents = append(c.epochs, d.Change.Next), append(c.documents, d)
}

func moreSessions(c *config.Cluster) { c.Limits.Sessions++ }

// run moves replicas, given by index, to an epoch.
func (c *crossing) run(epoch int, replicas ...int) {
	cluster, documents := c.epochs[epoch-1], c.documents[:epoch-1]
	for _, i := range replicas {
		r, m, server := c.Replicas[i], c.members[i], operator.NewServer(cluster)
		m.changes.Store(&documents)
		c.accepted += r.Stats().Accepted
		r.Again(c.t, func(cfg *gateway.Config) {
			at := slices.IndexFunc(cluster.Replicas, func(n config.Replica) bool { return n.ClientAddress == r.Address })
			cfg.Epoch, cfg.Replica, cfg.Key = cluster.Epoch, group.ID(at+1), r.Key
			cfg.SignedUpdates = cluster.Auth == config.AuthClient
			cfg.Admit = func(key wire.ClientID) bool { return reconfig.MaySubmit(&cluster, key) }
			cfg.Operator = func(conn net.Conn) { _ = server.Serve(conn, m, quota.Party{}, conn.(*gateway.RequestConn).Gone) }
			cfg.AnswerIdle = func(conn *gateway.RequestConn, in *bufio.Reader) (bool, error) {
				c.requests.Add(1)
				if request, _ := in.Peek(in.Buffered()); !c.answers(i, string(request)) {
					_, err := in.Discard(len(request))
					return false, err
				}
				return server.ServeIdle(conn, in, m, quota.Party{}, conn.Gone)
			}
		})
	}
}

// silence keeps a replica, given by index, from answering on idle connections.
func (c *crossing) silence(replica int) {
	c.answers = func(i int, _ string) bool { return i != replica }
}

func (c *crossing) dials() uint64 {
	sum := c.accepted
	for _, r := range c.Replicas {
		sum += r.Stats().Accepted
	}
	return sum
}

func (c *crossing) submit(payload string) {
	c.t.Helper()
	if r, err := c.alice.Submit(c.t.Context(), []byte(payload)); err != nil || string(r.Value) != "ok:"+payload {
		c.t.Errorf("an update returned %.20q: %v", r.Value, err)
	}
}

// want checks that the client is in the last epoch and connected to all replicas, and how often it has dialed.
func (c *crossing) want(dials uint64) {
	c.t.Helper()
	last := c.epochs[len(c.epochs)-1]
	for got := (config.Cluster{}); got.Epoch != last.Epoch; {
		select {
		case got = <-c.saved:
		case <-time.After(time.Minute):
			c.t.Fatalf("the client has not saved epoch %d: %v", last.Epoch, c.alice.Replicas())
		}
		if got.Epoch == last.Epoch && got.Digest() != last.Digest() {
			c.t.Error("the client has saved another configuration")
		}
	}
	all(c.t, c.alice)
	c.submit("after")
	if got := c.dials(); got != dials {
		c.t.Errorf("the client opened %d connections, want %d", got, dials)
	}
}

func listMany(c *config.Cluster) {
	c.AnyClient, c.Clients = false, [][32]byte{client.PublicKey(gatewaytest.Key("alice"))}
	for i := 1; i < 300; i++ {
		c.Clients = append(c.Clients, [32]byte{byte(i >> 8), byte(i)})
	}
}

// TestCrossing: the last replica follows the others at once, or after the client has entered the epoch.
func TestCrossing(t *testing.T) {
	for name, edit := range map[string]func(*config.Cluster){
		"setting": moreSessions,
		"lists":   listMany,
		"auth":    func(c *config.Cluster) { c.Auth = config.AuthClient },
		"ids": func(c *config.Cluster) {
			slices.Reverse(c.Replicas)
			for i := range c.Replicas {
				c.Replicas[i].ID = i + 1
			}
		},
	} {
		for _, lag := range []time.Duration{0, time.Second} {
			onCrossing(t, fmt.Sprint(name, " ", lag), func(c *crossing) {
				c.decide(edit)
				c.run(2, 0, 1, 2)
				vtime.Elapse(lag)
				c.run(2, 3)
				c.want(0)
			})
		}
	}
}

func TestCrossingKeyRotation(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2, 3}, {1, 2, 3, 0}} {
		onCrossing(t, fmt.Sprint(order), func(c *crossing) {
			key := gatewaytest.Key("next")
			c.Replicas[0].Key = key
			c.decide(func(next *config.Cluster) { next.Replicas[0].PublicKey = key.Public().(ed25519.PublicKey) })
			for _, i := range order {
				c.run(2, i)
				vtime.Elapse(100 * time.Millisecond)
			}
			c.want(1)
		})
	}
}

func TestCrossingSeveralEpochs(t *testing.T) {
	onCrossing(t, "in a row", func(c *crossing) {
		for epoch := 2; epoch < 8; epoch++ {
			c.decide(moreSessions)
			c.run(epoch, 0, 1, 2, 3)
			vtime.Elapse(time.Duration(epoch-2) * 300 * time.Microsecond) // each meets another step of the client
		}
		c.want(0)
	})
	onCrossing(t, "a replica lags", func(c *crossing) {
		for epoch := 2; epoch < 5; epoch++ {
			c.decide(moreSessions)
			c.run(epoch, 0, 1, 2)
			vtime.Elapse(time.Second)
		}
		for epoch := 2; epoch < 5; epoch++ {
			c.run(epoch, 3)
			vtime.Elapse(10 * time.Second)
		}
		c.want(0)
	})
	onCrossing(t, "a long search", func(c *crossing) {
		c.decide(moreSessions)
		c.run(2, 0)
		for _, r := range c.Replicas[1:] {
			_ = r.Move()
		}
		vtime.Elapse(15 * time.Second)
		c.run(2, 1, 2, 3)
		c.want(0)
	})
	onCrossing(t, "a long pause", func(c *crossing) {
		c.decide(moreSessions)
		for _, r := range c.Replicas {
			_ = r.Move()
		}
		vtime.Elapse(15 * time.Second)
		c.run(2, 0, 1, 2, 3)
		c.want(0)
	})
}

// TestCrossingDuringLargeWrites: the client finishes its frame before it answers Leave.
func TestCrossingDuringLargeWrites(t *testing.T) {
	onCrossing(t, "16 updates", func(c *crossing) {
		var callers sync.WaitGroup
		for i := range 16 {
			callers.Go(func() { c.submit(fmt.Sprint(i, strings.Repeat("x", 60<<10))) })
		}
		vtime.Elapse(100 * time.Microsecond)
		c.decide(moreSessions)
		c.run(2, 0, 1, 2, 3)
		callers.Wait()
		if c.want(0); c.Executed() != 17 {
			c.t.Errorf("%d updates were executed, want 17", c.Executed())
		}
	})
}

func TestCrossingRevokedClient(t *testing.T) {
	onCrossing(t, "removed from the list", func(c *crossing) {
		c.decide(func(next *config.Cluster) { next.AnyClient, next.Clients = false, [][32]byte{{1}} })
		c.run(2, 0, 1, 2, 3)
		_, err := c.alice.Submit(c.t.Context(), []byte("x"))
		if !errors.Is(err, client.ErrNotAdmitted) || c.Executed() != 0 {
			c.t.Errorf("%d updates were executed: %v", c.Executed(), err)
		}
	})
}

func TestCrossingWithFaultyReplica(t *testing.T) {
	onCrossing(t, "slow answer", func(c *crossing) {
		c.answers = func(i int, _ string) bool {
			vtime.Elapse(time.Duration(i/3) * 3 * time.Second)
			return true
		}
		c.decide(moreSessions)
		c.run(2, 3, 0, 1, 2)
		c.want(0)
	})
	onCrossing(t, "no answer", func(c *crossing) {
		c.silence(3)
		c.decide(listMany)
		c.run(2, 3, 0, 1, 2)
		began := time.Now()
		if c.submit("x"); len(c.saved) == 0 {
			<-c.saved
		}
		if took := time.Since(began); took > time.Second {
			c.t.Errorf("the silent replica delayed the client by %v", took)
		}
	})
	onCrossing(t, "endless false epochs", func(c *crossing) {
		for range 60 {
			c.decide(moreSessions)
			c.run(len(c.epochs), 0)
			c.submit("x")
			vtime.Elapse(500 * time.Millisecond)
		}
		if asked := c.members[0].asked.Load(); asked > 0 || c.requests.Load() > 6 || len(c.saved) > 0 || c.dials() > 0 {
			c.t.Errorf("%d searches, %d requests, %d epochs, %d connections", asked, c.requests.Load(), len(c.saved), c.dials())
		}
	})
}

// TestEndlessLeave: the epoch after the largest one is not 0, at which the client would ask again without a pause.
func TestEndlessLeave(t *testing.T) {
	onCrossing(t, "in the largest epoch", func(c *crossing) {
		c.run(1, 0)
		for range 100 {
			c.Replicas[0].Again(c.t, func(cfg *gateway.Config) { cfg.Epoch = math.MaxUint32 })
			vtime.Elapse(100 * time.Millisecond)
		}
		if got := c.requests.Load(); got > 2 {
			c.t.Errorf("the client has asked for %d sessions in 10 s", got)
		}
	})
}

// withholdLists runs epoch 2, in which the first request for the lists gets no answer.
func (c *crossing) withholdLists() (withheld *atomic.Bool) {
	withheld = new(atomic.Bool)
	c.answers = func(_ int, request string) bool {
		return !strings.Contains(request, `"configuration"`) || withheld.Swap(true)
	}
	c.decide(listMany)
	c.run(2, 0, 1, 2, 3)
	vtime.Elapse(time.Second)
	return withheld
}

// TestCrossingWhileListsAreWithheld: the replica that should send the lists delays no read, and no further change.
func TestCrossingWhileListsAreWithheld(t *testing.T) {
	onCrossing(t, "a read below the floor", func(c *crossing) {
		var ordinal atomic.Uint64
		for _, r := range c.Replicas {
			r.OnQuery = func(_ query, a answer, say func(answer)) {
				atOrdinal(&a, ordinal.Load())
				say(a)
			}
		}
		ordinal.Store(20)
		if _, err := c.alice.Query(c.t.Context(), nil); err != nil {
			c.t.Fatal(err)
		}
		ordinal.Store(8)
		withheld, began := c.withholdLists(), time.Now()
		_, err := c.alice.Query(c.t.Context(), nil)
		if !errors.Is(err, client.ErrGivenUp) || !withheld.Load() || time.Since(began) > time.Second {
			c.t.Errorf("the read took %v; lists were withheld: %v; %v", time.Since(began), withheld.Load(), err)
		}
	})
	onCrossing(t, "two changes", func(c *crossing) {
		withheld := c.withholdLists()
		c.decide(moreSessions)
		began := time.Now()
		c.run(3, 0, 1, 2, 3)
		if c.submit("x"); !withheld.Load() || time.Since(began) > time.Second {
			c.t.Errorf("an update took %v; lists were withheld: %v", time.Since(began), withheld.Load())
		}
	})
}

// TestCrossingWhileSavingHangs: the search cannot begin, so the client continues with its old configuration.
func TestCrossingWhileSavingHangs(t *testing.T) {
	onCrossing(t, "two changes", func(c *crossing) {
		var hung atomic.Bool
		hangAtFile := func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == "file" {
				hung.Store(true)
				<-c.t.Context().Done()
			}
			return a
		}
		cfg := client.FromCluster(c.first(), gatewaytest.Key("bob"))
		cfg.ClusterFile, cfg.Dial = filepath.Join(c.t.TempDir(), "missing", config.ClusterFile), time.Second
		cfg.Log = slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: hangAtFile}))
		bob := dial(c.t, cfg)
		all(c.t, bob)
		for epoch := 2; epoch <= 3; epoch++ {
			c.decide(moreSessions)
			c.run(epoch, 0, 1, 2, 3)
			vtime.Elapse(cfg.Dial / 2)
		}
		ctx, cancel := context.WithTimeout(c.t.Context(), 2*cfg.Dial)
		defer cancel()
		if _, err := bob.Submit(ctx, nil); err != nil || !hung.Load() {
			c.t.Errorf("saving hangs: %v; the update returns %v", hung.Load(), err)
		}
	})
}

// TestCrossingWithoutConfirmation: if the search fails, the client continues with its old configuration.
func TestCrossingWithoutConfirmation(t *testing.T) {
	onCrossing(t, "each replica reports another epoch", func(c *crossing) {
		for i := range c.Replicas {
			c.epochs, c.documents = c.epochs[:1], nil
			c.decide(func(next *config.Cluster) { next.Limits.Sessions += 1 + i })
			c.run(2, i)
		}
		ctx, cancel := context.WithTimeout(c.t.Context(), 6*time.Second)
		defer cancel()
		if _, err := c.alice.Submit(ctx, nil); err != nil || len(c.saved) > 0 {
			c.t.Errorf("the client entered %d epochs: %v", len(c.saved), err)
		}
	})
}

// TestCloseWhileIdle: virtual time also checks that no goroutine is left.
func TestCloseWhileIdle(t *testing.T) {
	onCrossing(t, "the next epoch never starts", func(c *crossing) {
		for _, r := range c.Replicas {
			_ = r.Move()
		}
		vtime.Elapse(time.Second)
		began := time.Now()
		if c.alice.Close(); time.Since(began) > 2*time.Second {
			c.t.Errorf("Close took %v", time.Since(began))
		}
	})
	onCrossing(t, "a replica owes the search its answer", func(c *crossing) {
		c.silence(3)
		c.decide(moreSessions)
		c.run(2, 3, 0, 1, 2)
		vtime.Elapse(time.Second)
		began := time.Now()
		if c.alice.Close(); time.Since(began) > 0 {
			c.t.Errorf("Close took %v", time.Since(began))
		}
	})
}

// TestResultBetweenSessions: replicas that executed an update without a session send its result before any retry.
func TestResultBetweenSessions(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		cluster := gatewaytest.New(t, four(), func(_ group.ID, cfg *gateway.Config) { cfg.KeyRuns = 4096 })
		cfg := configOf(cluster, "alice")
		cfg.Retry = 10 * time.Second
		alice := dial(t, cfg)
		all(t, alice)
		if _, err := alice.Submit(t.Context(), nil); err != nil { // renewing the block's subscription fetches this one
			t.Fatal(err)
		}
		cluster.Replicas[0].OnSubmit = func(wire.Update) error {
			for _, r := range cluster.Replicas[1:] {
				r.Close()
			}
			return nil
		}
		p, err := alice.SubmitAsync(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		vtime.Elapse(100 * time.Millisecond)
		began := time.Now()
		cluster.Replicas[1].Start(t)
		if _, err := p.Result(); err != nil || time.Since(began) > time.Second {
			t.Errorf("the result took %v: %v", time.Since(began), err)
		}
	})
}
