package succession

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

var withoutReaders = primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.AnyReader = false })

// picky is a fragile application, and a database, whose Restore has a fault until it is fixed.
type picky struct {
	*fragile
	position []byte
	fault    func(*fragile) error
	fixed    *atomic.Bool
}

func (a *picky) Restore(from io.Reader) error {
	if err := a.fragile.Restore(from); err != nil || a.fixed.Load() {
		return err
	}
	return a.fault(a.fragile)
}

func (a *picky) Position() ([]byte, error) { return a.position, nil }
func (a *picky) Clear() error              { a.count = 0; return nil }

func (a *picky) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	a.position = slices.Clone(position)
	return a.Deliver(batch), nil
}

// spareProcess returns the socket of the new r4, and runs an application there. It restarts that after a failure.
func (c *trialCluster) spareProcess(a app.Application) app.Application {
	quiet, dir := slog.New(slog.DiscardHandler), root+"/process"
	s := appsocket.New(appsocket.Info{Replica: 4, Cluster: c.Config().ID, Epoch: 1, Replays: true}, quiet)
	c.must(vfs.MkdirAll(dir, 0o700))
	c.must(s.Listen(dir, ""))
	var serving sync.WaitGroup
	c.t.Cleanup(serving.Wait)
	c.t.Cleanup(s.Interrupt)
	serving.Go(func() {
		for ctx := c.t.Context(); ctx.Err() == nil; vtime.Elapse(time.Second) {
			_ = remote.Serve(ctx, filepath.Join(dir, appsocket.SocketName), a, remote.Options{Log: quiet})
		}
	})
	return s
}

// wantRefusedWithout checks that a change without r3 is refused, and that the cluster keeps ordering.
func (c *trialCluster) wantRefusedWithout(edits config.Edits, reason string) {
	c.t.Helper()
	if err := c.change(edits, 3); !strings.Contains(fmt.Sprint(err), reason) {
		c.t.Fatalf("got %v, want %q", err, reason)
	}
	c.wantOrdering()
}

// wantReplaced checks that the change succeeds, and that the new r4 has the state of r1 and r2: without equal snapshots
// at all three, a further change is refused.
func (c *trialCluster) wantReplaced(edits config.Edits) {
	c.t.Helper()
	vtime.Elapse(10 * time.Second) // a verdict stands for a while
	c.must(c.change(edits, 3))
	c.wantOrdering()
	c.Kill(4)
	vtime.Elapse(10 * time.Second)
	c.must(c.change(anySetting, 3))
	c.wantOrdering()
}

// The next epoch needs the new r4, because r3 is down.
//
//make:test-long
//make:test-virtual error
func TestNewMemberRestoresBeforeTheChange(t *testing.T) {
	fails := func(*fragile) error { return errors.New("unknown format") }
	for name, x := range map[string]struct {
		host    string
		fault   func(*fragile) error
		rotates bool
		reason  string
	}{
		"error":            {fault: fails, reason: "unknown format"},
		"panic":            {fault: func(*fragile) error { panic("nil map") }, reason: "nil map"},
		"loses data":       {fault: func(a *fragile) error { a.count = 0; return nil }, reason: operator.CannotJoin},
		"database":         {host: "database", fault: fails, reason: "unknown format"},
		"process":          {host: "process", fault: fails, reason: "unknown format"},
		"after a rotation": {fault: fails, rotates: true, reason: "unknown format"},
	} {
		t.Run(name, func(t *testing.T) {
			runTrial(t, func(c *trialCluster) {
				c.wantOrdering()
				p := &picky{fragile: &fragile{id: 4, on: c}, fault: x.fault, fixed: new(atomic.Bool)}
				a := app.Application(p)
				switch x.host {
				case "database":
					a = app.Durable(p)
				case "process":
					a = c.spareProcess(a)
				}
				edits, _ := c.startReplacement(a, nil)
				if x.rotates {
					c.rotateKey(2)
				}
				c.Kill(3)
				vtime.Elapse(10 * time.Second) // so that the trial takes a new checkpoint
				c.wantRefusedWithout(edits, x.reason)
				p.fixed.Store(true)
				c.wantReplaced(edits)
			}, withoutReaders)
		})
	}
}

// The trial clears the new member's database again. The replica restarts before the change, and updates follow.
func TestNewMemberRestartsAfterItsTrial(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		var restored string
		p := &picky{fragile: &fragile{id: 4, on: c}, fixed: new(atomic.Bool),
			fault: func(a *fragile) error { restored = fmt.Sprint(a.count); return nil }}
		edits, r := c.startReplacement(app.Durable(p), nil)
		d := c.readChange()
		for _, id := range c.IDs() {
			_, err := c.vote(id, d)
			c.must(err)
		}
		conn, err := operator.Dial(c.t.Context(), edits.Replace[0].ClientAddress, edits.Replace[0].PublicKey, c.ClientKey())
		c.must(err)
		defer conn.Close()
		_, err = conn.Vote(c.t.Context(), d)
		c.must(errors.Join(err, r.Close()))
		if restored != "1" || p.count != 0 {
			c.t.Fatalf("the trial has restored the count %s, and left %d", restored, p.count)
		}
		c.wantOrdering()
		c.openReplacement(app.Durable(p), nil)
		c.Kill(3)
		c.wantReplaced(edits)
	})
}

//make:test-long
func TestNewMemberWithAnotherStoreSize(t *testing.T) {
	type builtIn struct {
		*fragile
		datadir.BuiltIn
	}
	store := primetest.WithConfig(func(_ *config.Cluster, n *config.Node) { n.App.Kind = "store" })
	runTrialAs(t, func(a *fragile) (app.Application, error) { return builtIn{fragile: a}, nil }, func(c *trialCluster) {
		c.wantOrdering()
		edits, r := c.startReplacement(builtIn{fragile: &fragile{id: 4, on: c}},
			func(n *config.Node) { n.App.StoreBytes /= 2 })
		c.Kill(3)
		c.wantRefusedWithout(edits, "r4 runs another application than its peers; correct app.kind or app.store_bytes")
		c.must(r.Close())
		c.openReplacement(builtIn{fragile: &fragile{id: 4, on: c}}, nil)
		c.wantReplaced(edits)
	}, store)
}

// A new member's key may read only after a replica has tried the change, and only until the change expires.
func TestNewMemberReadsOnlyForItsTrial(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		edits := config.Edits{Replace: []config.Replica{c.newSpare(4)}}
		c.fixture.sign(manage.Change{Edits: edits, Valid: 20 * time.Second})
		own, err := config.ReadKey(filepath.Join(spareDir(4), config.KeyFile))
		c.must(err)
		dial := func() *operator.Conn {
			first, _ := c.Config().Replica(1)
			conn, err := operator.Dial(c.t.Context(), first.ClientAddress, first.PublicKey, own)
			c.must(err)
			c.t.Cleanup(func() { _ = conn.Close() })
			return conn
		}
		read := func() (denied bool, awaitEnd func()) {
			admission, _, in, err := dial().Read(c.t.Context(), c.Config().Digest())
			c.must(err)
			return admission.Denied, func() { _, _ = io.Copy(io.Discard, in) }
		}
		if denied, _ := read(); !denied {
			c.t.Error("the key may read before the trial")
		}
		_, err = dial().Vote(c.t.Context(), c.readChange())
		c.must(err)
		vtime.Elapse(18 * time.Second)
		denied, awaitEnd := read()
		begun := time.Now()
		if awaitEnd(); denied || time.Since(begun) > 3*time.Second {
			c.t.Errorf("denied: %t; disconnected after %s", denied, time.Since(begun))
		}
		if denied, _ := read(); !denied {
			c.t.Error("the key may read after the change has expired")
		}
	}, withoutReaders)
}
