package primetest_test

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/primetest"
)

// gatedCounter blocks LastRecord until the replicas are open, like a program that holds its own lock meanwhile.
type gatedCounter struct {
	*keptCounter
	id     int
	opened chan struct{}
	copies chan keptCounter // from r1
}

func (g gatedCounter) TransferPoint(_ app.Position, requester int) error {
	switch g.id {
	case requester:
		*g.keptCounter = <-g.copies
	case 1:
		g.copies <- *g.keptCounter
	}
	return nil
}

func (g gatedCounter) Reset(uint32) { *g.keptCounter = keptCounter{} }

func (g gatedCounter) LastRecord() (uint32, app.Position, error) {
	<-g.opened
	return g.keptCounter.LastRecord()
}

// resumers is a new cluster whose r4 starts with a given state.
type resumers struct {
	*primetest.Cluster[gatedCounter]
	t    *testing.T
	apps [5]keptCounter
}

var foreignState = keptCounter{count: 1000, epoch: 1, has: app.Position{Ordinal: 10, Index: 1}}

func runResumers(t *testing.T, state keptCounter, test func(*resumers)) {
	vtime.Test(t, func(t *testing.T) {
		c, opened := &resumers{t: t, apps: [5]keptCounter{4: state}}, make(chan struct{})
		copies := make(chan keptCounter, 1)
		c.Cluster = primetest.New(t, func(id int, _ string) (gatedCounter, error) {
			return gatedCounter{&c.apps[id], id, opened, copies}, nil
		}, primetest.WithReplicasSubmit())
		close(opened)
		test(c)
	})
}

func (c *resumers) record() string { return filepath.Join(c.Dir(4), "application.unchecked") }

func (c *resumers) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *resumers) add(id, want int) {
	c.t.Helper()
	c.WaitConverged()
	if r, err := c.Replica(id).Submit(c.t.Context(), []byte("a")); err != nil || string(r.Result) != fmt.Sprint(want) {
		c.t.Fatalf("r%d counts %q, want %d; error %v", id, r.Result, want, err)
	}
}

func (c *resumers) wantRefusal() {
	c.t.Helper()
	c.Wait("r4 to stop", func() bool { return c.Replica(4).Err() != nil })
	if err := c.Replica(4).Err(); !strings.Contains(err.Error(), c.record()) {
		c.t.Fatal(err)
	}
	if c.Kill(4); c.apps[4] != foreignState {
		c.t.Fatalf("the refused state has become %v", c.apps[4])
	}
}

func TestResumerOfAnotherClusterIsNotTrusted(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for name, remedy := range map[string]func(*resumers){
		"files moved aside": func(c *resumers) { c.apps[4] = keptCounter{} },
		"copied from a peer": func(c *resumers) {
			c.Kill(1)
			c.apps[4] = c.apps[1]
			c.Restart(1)
			c.check(vfs.Remove(c.record()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			runResumers(t, foreignState, func(c *resumers) {
				c.wantRefusal()
				c.add(1, 1)
				c.Restart(4)
				c.wantRefusal()
				remedy(c)
				for count := 2; count <= 3; count++ {
					c.Restart(4)
					c.add(4, count)
				}
			})
		})
	}
}

func TestResumerOfThisClusterIsNotRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for name, event := range map[string]func(*resumers){
		"an older release left the record": func(c *resumers) { c.check(vfs.WriteFile(c.record(), nil, 0o600)) },
		"a lost directory looks new": func(c *resumers) {
			c.LoseDisk(4)
			c.check(config.MarkNew(c.Dir(4)))
		},
		"a new directory has missed an epoch": func(c *resumers) {
			file := filepath.Join(c.Dir(4), config.ClusterFile)
			first, err := vfs.ReadFile(file)
			c.Reconfigure(config.Edits{Settings: []string{"limits.update_bytes=60000"}})
			c.LoseDisk(4)
			c.check(errors.Join(err, vfs.WriteFile(file, first, 0o600), config.MarkNew(c.Dir(4))))
		},
	} {
		t.Run(name, func(t *testing.T) {
			runResumers(t, keptCounter{}, func(c *resumers) {
				c.add(4, 1)
				c.Kill(4)
				event(c)
				c.Restart(4)
				c.Wait("r4 to remove the record and catch up", func() bool {
					_, err := vfs.Stat(c.record())
					return errors.Is(err, fs.ErrNotExist) && c.Replica(4).Status().Ordinal > 0
				})
				c.add(1, 2)
				c.add(4, 3)
			})
		})
	}
}

func TestResumerAheadOfTheClusterIsNotHealthy(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	runResumers(t, keptCounter{}, func(c *resumers) {
		c.add(4, 1)
		c.Kill(4)
		c.apps[4] = foreignState
		c.Restart(4)
		c.add(1, 2)
		c.Wait("r4 to report its application", func() bool {
			return strings.Contains(fmt.Sprint(c.Replica(4).Status().Health), "the application is restoring")
		})
	})
}
