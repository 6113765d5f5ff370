package primetest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

type seedState struct {
	count int
	epoch uint32
	has   app.Position
}

// seedCluster runs Resumers whose states outlive their replicas, embedded or behind the application socket.
type seedCluster struct {
	*Cluster[app.Application]
	states       [5]atomic.Value // of seedState
	stops        [5]func()
	copies       sync.Map    // the states that were sent, by position and sender
	keepsCurrent atomic.Bool // an application with a current state needs no copies
}

func (c *seedCluster) setState(id int, s seedState) { c.states[id].Store(s) }

func (c *seedCluster) state(id int) seedState {
	s, _ := c.states[id].Load().(seedState)
	return s
}

func (c *seedCluster) stop(id int) {
	if c.Kill(id); c.stops[id] != nil {
		c.stops[id]()
	}
}

// seedApp follows the manual: it needs f+1 copies, and reports zeros after a Gap from zero.
type seedApp struct {
	c  *seedCluster
	id int
}

func (a seedApp) Reset(uint32) { a.c.setState(a.id, seedState{}) }

func (a seedApp) Gap(after, _ app.Position) {
	if after == (app.Position{}) {
		a.Reset(0)
	}
}

func (a seedApp) LastRecord() (uint32, app.Position, error) {
	s := a.c.state(a.id)
	return s.epoch, s.has, nil
}

func (a seedApp) Deliver(batch []app.Record) [][]byte {
	s := seedState{a.c.state(a.id).count, batch[0].Epoch, batch[len(batch)-1].Position()}
	results := app.Func(func(app.Record) []byte { s.count++; return fmt.Append(nil, s.count) }).Deliver(batch)
	a.c.setState(a.id, s)
	return results
}

func (a seedApp) TransferPoint(at app.Position, requester int) error {
	if a.id != requester {
		a.c.copies.Store(fmt.Sprint(at, a.id), a.c.state(a.id))
		return nil
	}
	if a.c.keepsCurrent.Load() && a.c.state(a.id).has == at {
		return nil
	}
	vtime.Elapse(time.Second)
	equal := map[any]int{}
	for id := 1; id <= 4; id++ {
		if s, ok := a.c.copies.Load(fmt.Sprint(at, id)); ok {
			if equal[s]++; equal[s] == 2 {
				a.c.setState(a.id, s.(seedState))
				return nil
			}
		}
	}
	return errors.New("fewer than f+1 copies")
}

func newSeedCluster(t *testing.T, process bool) *seedCluster {
	c := &seedCluster{}
	c.Cluster = New(t, func(id int, dir string) (app.Application, error) {
		a := seedApp{c, id}
		if !process {
			return a, nil
		}
		info := appsocket.Info{Replica: id, Cluster: [32]byte{1}, Epoch: 1, Replays: true}
		s := appsocket.New(info, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		var serving sync.WaitGroup
		c.stops[id] = func() { cancel(); s.Interrupt(); serving.Wait() }
		t.Cleanup(c.stops[id])
		err := s.Listen(dir, "")
		serving.Go(func() { _ = remote.Serve(ctx, filepath.Join(dir, appsocket.SocketName), a, remote.Options{}) })
		return s, err
	}, WithReplicasSubmit())
	return c
}

// r1 is the only survivor. r2 to r4 are new.
//
//	exact:  all get r1's files as of the forced change.
//	ahead:  r2 and r3 start empty, and r4 gets r1's files 5 s later.
//	reseed: all start with an old copy; they are then stopped and given r1's files, as the manual advises.
//	one:    likewise, but only r4 gets them, and replays its transfer points since the copy was made.
//
//make:test-long
//make:test-virtual exact/process=false
func TestSeededReplicas(t *testing.T) {
	if testing.Short() {
		t.Skip("runs eight clusters")
	}
	for _, process := range []bool{false, true} {
		for _, mode := range []string{"exact", "ahead", "reseed", "one"} {
			t.Run(fmt.Sprint(mode, "/process=", process), func(t *testing.T) {
				vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
					testSeededReplicas(t, newSeedCluster(t, process), mode)
				})
			})
		}
	}
}

func testSeededReplicas(t *testing.T, c *seedCluster, mode string) {
	var old seedState
	for range 3 {
		old = c.state(1)
		_, err := c.Replica(1).Submit(t.Context(), nil)
		c.check(err, "submit")
		c.WaitConverged()
	}
	var edits config.Edits
	for id := 2; id <= 4; id++ {
		c.stop(id)
		edits.Replace = append(edits.Replace, c.newReplica(id))
	}
	vtime.Elapse(5 * time.Second)
	m := c.manager()
	m.Confirm = func(string, manage.Plan) error { return nil }
	r, err := m.Reconfigure(t.Context(), manage.Change{Edits: edits, Survivors: true, From: 1}, c.operator)
	c.check(err, "force")
	members := c.listed(r.Next)
	c.config = r.Next
	c.members.Store(&members)
	seed := map[string]seedState{"exact": c.state(1), "reseed": old, "one": old}[mode]
	for id := 2; id <= 4; id++ {
		if id == 4 && mode == "ahead" {
			vtime.Elapse(5 * time.Second)
			seed = c.state(1)
		}
		c.setState(id, seed)
		c.join(members[id-1], id, r.Next)
	}
	if mode == "reseed" {
		vtime.Elapse(5 * time.Second)
		for id := 2; id <= 4; id++ {
			c.stop(id)
		}
		for id := 2; id <= 4; id++ {
			c.setState(id, c.state(1))
		}
		for id := 2; id <= 4; id++ {
			c.Restart(id)
		}
	}
	if mode == "one" {
		c.keepsCurrent.Store(true)
		copied := c.state(1)
		vtime.Elapse(25 * time.Second)
		c.stop(4)
		c.setState(4, copied)
		c.Restart(4)
	}
	vtime.Elapse(45 * time.Second)
	if got, err := c.Client().Submit(t.Context(), nil); err != nil || string(got.Value) != "4" {
		t.Fatalf("the fourth update has the result %q, error %v", got.Value, err)
	}
	c.WaitConverged()
	for id := 1; id <= 4; id++ {
		if got := c.state(id).count; got != 4 {
			t.Errorf("r%d has counted %d updates, want 4", id, got)
		}
	}
}
