package succession

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/quota"
	"github.com/primebft/prime/primetest"
)

// elsewhere keeps the files of a second cluster apart.
type elsewhere struct{ inMemory }

func (elsewhere) TempDir() string { return root + "/other" }

// withoutHistory is a member that has seen no change.
type withoutHistory struct{ operator.Member }

func (withoutHistory) State() operator.State             { return operator.State{} }
func (withoutHistory) Chain(uint32) []*reconfig.Document { return nil }

// misreport replaces a replica by a server with its key, which reports another configuration.
func (c *trialCluster) misreport(id int, other config.Cluster) {
	c.Kill(id)
	key, err := config.ReadKey(filepath.Join(c.Dir(id), config.KeyFile))
	c.must(err)
	cert, err := clientwire.Certificate(key)
	c.must(err)
	r, _ := c.Config().Replica(id)
	l, err := address.Listen(r.ClientAddress)
	c.must(err)
	c.t.Cleanup(func() { _ = l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go operator.NewServer(other).Serve(tls.Server(conn, clientwire.OperatorTLS(cert)), withoutHistory{},
				quota.Party{}, nil)
		}
	}()
}

// tryNewMember returns the verdict of a replacement on a change.
func (c *trialCluster) tryNewMember(edits config.Edits, d *reconfig.Document) error {
	for {
		_, err := survey.Ask(c.t.Context(), edits.Replace[0], time.Minute,
			func(o *operator.Conn, ctx context.Context) (reconfig.Vote, error) { return o.Vote(ctx, d) })
		if !errors.Is(err, operator.ErrLater) {
			return err
		}
	}
}

// No operator signs the base of a rebased change, so one replica could name any cluster as the running one.
func TestNewMemberRestoresNoForeignState(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		other := primetest.New(elsewhere{inMemory{c.t}}, func(id int, _ string) (*fragile, error) {
			return &fragile{id: id, on: c, count: 1000}, nil
		}, primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.AnyReader = true }))
		_, err := other.Client().Submit(c.t.Context(), []byte("add"))
		c.must(err)
		other.Checkpoint()
		a := &fragile{id: 4, on: c}
		edits, r := c.startReplacement(a, nil)
		base := other.Config()
		c.misreport(3, base)
		d, err := c.readChange().Rebase(&base)
		c.must(err)
		_ = c.tryNewMember(edits, d) // only its effect matters
		if c.must(r.Close()); a.count > 1 {
			c.t.Errorf("the new member has the count %d", a.count)
		}
	})
}

// A new member may be unable to read the state before the change. It reports that, which is not a refusal.
func TestNewMemberThatCannotReadAhead(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		edits, _ := c.startReplacement(&fragile{id: 4, on: c}, nil)
		d := c.readChange()
		if err := c.tryNewMember(edits, d); !strings.Contains(fmt.Sprint(err), operator.CannotRead) {
			c.t.Errorf("f+1 replicas have not tried the change, like absent ones: %v", err)
		}
		for id := 1; id <= 4; id++ {
			c.Kill(id)
		}
		vtime.Elapse(time.Minute) // a verdict stands for a while
		if err := c.tryNewMember(edits, d); !strings.Contains(fmt.Sprint(err), operator.CannotRead) {
			c.t.Errorf("its peers are unreachable: %v", err)
		}
	}, withoutReaders)
}

// A Byzantine replica requests the new member's trial before the voters let that read.
func TestEarlyRequestSkipsNoRestore(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		p := &picky{fragile: &fragile{id: 4, on: c}, fixed: new(atomic.Bool),
			fault: func(*fragile) error { return errors.New("unknown format") }}
		edits, _ := c.startReplacement(p, nil)
		c.Kill(3)
		ctx, cancel := context.WithCancel(c.t.Context())
		var asking sync.WaitGroup
		defer asking.Wait()
		defer cancel()
		d := c.readChange()
		asking.Go(func() {
			for ; ctx.Err() == nil; vtime.Elapse(100 * time.Millisecond) {
				_ = c.tryNewMember(edits, d) // only its effect matters
			}
		})
		vtime.Elapse(time.Second)
		manager, _ := c.Operator()
		if _, err := manager.SubmitWithout(ctx, changeFile, 3); !strings.Contains(fmt.Sprint(err), "unknown format") {
			c.t.Errorf("got %v, want the error of Restore", err)
		}
	}, withoutReaders)
}

// Seven replicas need one of the new ones. r5 cannot restore the state, and r6 has another fault.
//
//make:test-long
func TestNewMembersWithDifferentFaults(t *testing.T) {
	for name, x := range map[string]struct {
		listenPeers string
		plain       bool
		reason      string
	}{
		"other peer port": {listenPeers: "127.0.0.1:900", reason: "r6: its peers cannot reach it"},
		"no snapshots":    {plain: true, reason: "r6: it was set up for another change or application"},
	} {
		t.Run(name, func(t *testing.T) {
			runTrial(t, func(c *trialCluster) {
				c.wantOrdering()
				edits := settings("f=2")
				for id := 5; id <= 7; id++ {
					edits.Add = append(edits.Add, c.newSpare(id))
				}
				d := c.sign(edits)
				p := &picky{fragile: &fragile{id: 5, on: c}, fixed: new(atomic.Bool),
					fault: func(*fragile) error { return errors.New("unknown format") }}
				var other app.Application = &fragile{id: 6, on: c}
				if x.plain {
					other = struct{ app.Application }{other}
				}
				c.startMember(5, d, p, "")
				c.startMember(6, d, other, x.listenPeers)
				if err := c.submit(); !strings.Contains(fmt.Sprint(err), x.reason) {
					c.t.Fatalf("got %v, want %q", err, x.reason)
				}
				c.wantOrdering()
				p.fixed.Store(true)
				vtime.Elapse(time.Minute) // a verdict stands for a while
				c.must(c.submit())
				c.wantOrdering()
			})
		})
	}
}

func (c *trialCluster) startMember(id int, d *reconfig.Document, a app.Application, listenPeers string) {
	cfg := c.joinSpare(id, d)
	cfg.Node.ListenPeers = listenPeers
	c.open(cfg, a)
}
