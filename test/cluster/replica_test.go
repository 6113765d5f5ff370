package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/transport/memory"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestCluster: clusters of several sizes order the updates that enter at all replicas into one stream.
//
//make:test-race
func TestCluster(t *testing.T) {
	skipIfShort(t)
	for _, size := range []struct{ f, k int }{{0, 0}, {1, 0}, {1, 1}, {2, 0}} {
		vtime.Run(t, fmt.Sprintf("f=%d k=%d", size.f, size.k), func(t *testing.T) {
			const each = 100
			slowClose := func(_ *config.Cluster, n *config.Node) { n.Timing.Drain = patience } // for a busy machine
			all := newPlan(t, size.f, size.k, slowClose).openAll(t)
			submitAll(t, all, each)
			settle(t, all, each*len(all))
			awaitIdle(t, all)
			for _, r := range all {
				if err := r.Close(); err != nil {
					t.Error(err)
				}
			}
		})
	}
}

// submitAll submits at all replicas at once.
func submitAll(t *testing.T, all []*prime.Replica, each int) {
	t.Helper()
	ctx := within(t)
	var wg sync.WaitGroup
	for i, r := range all {
		wg.Go(func() {
			if err := r.Ready(ctx); err != nil {
				t.Error(err)
			} else if err := submitMany(ctx, r, fmt.Sprint("r", i+1), each); err != nil {
				t.Errorf("%v; %+v", err, r.Status())
			}
		})
	}
	wg.Wait()
}

// TestClientAuth: in a cluster where clients sign, a replica signs the updates of its own client.
//
//make:test-race
func TestClientAuth(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testClientAuth)
}

func testClientAuth(t *testing.T) {
	p := newPlan(t, 1, 0, testcluster.ReplicasSubmit)
	all := p.openAll(t)
	submitAll(t, all, 20)
	settle(t, all, 20*len(all))
	for _, r := range all {
		if refused := r.Status().Counters.Refused; hasReason(refused, "bad update") || hasReason(refused, "unknown client") {
			t.Errorf("%+v", refused)
		}
	}
}

func hasReason(list []prime.Drop, reason string) bool {
	for _, d := range list {
		if d.Reason == reason {
			return true
		}
	}
	return false
}

// TestKilled: the replicas that are left go on, and those that want its service are told that it has ended.
//
//make:test-race
func TestKilled(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testKilled)
}

func testKilled(t *testing.T) {
	all := newPlan(t, 1, 0, testcluster.ReplicasSubmit).openAll(t)
	submitAll(t, all, 50)
	if err := all[3].CloseNow(); err != nil {
		t.Fatal(err)
	}
	if _, err := all[3].Submit(within(t), nil); !errors.Is(err, prime.ErrClosed) {
		t.Errorf("update at a closed replica: %v, want ErrClosed", err)
	}
	submitAll(t, all[:3], 50)
	settle(t, all[:3], 4*50+3*50)
}

// TestOutcomeUnknown: an update that was accepted and whose result nobody can wait for any longer is neither a success nor a
// failure.
//
//make:test-race
func TestOutcomeUnknown(t *testing.T) { vtime.Test(t, testOutcomeUnknown) }

func testOutcomeUnknown(t *testing.T) {
	r := newPlan(t, 1, 0, testcluster.ReplicasSubmit).open(t, 1, echo) // alone, it can accept, and not order
	ctx, cancel := context.WithCancel(within(t))
	ended := make(chan error, 2)
	r.SubmitAsync(ctx, []byte("cancelled"), func(_ prime.Result, err error) { ended <- err })
	cancel()
	if err := <-ended; !errors.Is(err, prime.ErrOutcomeUnknown) || !errors.Is(err, context.Canceled) {
		t.Errorf("%v, want ErrOutcomeUnknown and that the context was cancelled", err)
	}
	r.SubmitAsync(context.Background(), []byte("closed"), func(_ prime.Result, err error) { ended <- err })
	if err := r.CloseNow(); err != nil {
		t.Error(err)
	}
	if err := <-ended; !errors.Is(err, prime.ErrOutcomeUnknown) || !errors.Is(err, prime.ErrClosed) {
		t.Errorf("%v, want ErrOutcomeUnknown and ErrClosed", err)
	}
}

// TestWindow: a session has a bounded number of updates under way; more wait, and go on when there is room.
//
//make:test-race
func TestWindow(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testWindow)
}

func testWindow(t *testing.T) {
	window := config.DefaultLimits().SessionWindow
	p := newPlan(t, 1, 0, testcluster.ReplicasSubmit)
	all := []*prime.Replica{p.open(t, 1, echo)}
	ctx, cancel := context.WithCancel(within(t))
	outcomes := make(chan error, 2*window)
	for range window {
		all[0].SubmitAsync(ctx, nil, func(_ prime.Result, err error) { outcomes <- err })
	}
	impatient, give := context.WithCancel(ctx)
	give()
	if _, err := all[0].Submit(impatient, nil); errors.Is(err, prime.ErrOutcomeUnknown) || !errors.Is(err, context.Canceled) {
		t.Errorf("%v, want that the update was not accepted", err)
	}
	cancel() // gives all of them up, which makes room
	for range window {
		if err := <-outcomes; !errors.Is(err, prime.ErrOutcomeUnknown) {
			t.Errorf("%v, want ErrOutcomeUnknown", err)
		}
	}
	for i := 2; i <= 4; i++ {
		all = append(all, p.open(t, i, echo))
	}
	submitAll(t, all[:1], 2*window)
}

// TestWatch: watchers see the whole stream, each at its own pace.
//
//make:test-race
func TestWatch(t *testing.T) { vtime.Test(t, testWatch) }

func testWatch(t *testing.T) {
	p := newPlan(t, 0, 0, nil)
	r := p.open(t, 1, echo)
	mustSubmit(t, r, "a", 20)
	count := func(from uint64, stop int) (records int, last app.Record, err error) {
		for rec, err := range r.Watch(within(t), from) {
			if err != nil {
				return records, last, err
			}
			if records++; records == stop {
				return records, rec, nil
			}
			last = rec
		}
		return records, last, nil
	}
	total := int(r.Status().Delivered)
	if n, last, err := count(1, total); n != total || err != nil || last.Ordinal != r.Status().Ordinal {
		t.Errorf("%d records up to %+v, %v; want all %d", n, last, err, total)
	}
	ctx, cancel := context.WithCancel(within(t))
	cancel()
	if _, err := r.Records(ctx, 0); !errors.Is(err, context.Canceled) {
		t.Errorf("%v, want the context's error", err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	if n, _, err := count(1, total+1); n != total || !errors.Is(err, prime.ErrClosed) {
		t.Errorf("after the end: %d records, %v", n, err)
	}
}

// A caller that modifies its records changes nothing for later readers, which include checkpoints.
func TestRecordsAreCopies(t *testing.T) { vtime.Test(t, testRecordsAreCopies) }

func testRecordsAreCopies(t *testing.T) {
	r := newPlan(t, 0, 0, nil).open(t, 1, echo)
	result, err := submit(within(t), r, []byte("original"))
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		records, err := r.Records(within(t), result.Ordinal)
		if err != nil || string(records[result.Index-1].Payload) != "original" {
			t.Fatalf("records %+v, error %v; want the submitted payload", records, err)
		}
		clear(records[result.Index-1].Payload)
		clear(records)
	}
}

// TestRefusedStart: what is wrong is named with its remedy, and the folder stays usable.
func TestRefusedStart(t *testing.T) { vtime.Test(t, testRefusedStart) }

func testRefusedStart(t *testing.T) {
	p := newPlan(t, 1, 0, nil)
	p.Listeners(1)
	for _, c := range []struct {
		whom    string
		options prime.Option
	}{
		{"peers", prime.WithListeners(nil, listen(t))},
		{"clients", prime.WithListeners(listen(t), nil)},
	} {
		_, err := prime.Open(p.Load(1), echo, c.options) // the test has the ports
		if err == nil {
			t.Fatalf("two listen on one port for %s", c.whom)
		}
		for _, want := range []string{"cannot listen for " + c.whom, "listen_" + c.whom, "127.0.0.1:", "in use"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%q does not say %q", err, want)
			}
		}
	}
	cfg := p.Load(1)
	cfg.Node.Timing.Retransmit = 0
	if _, err := prime.Open(cfg, echo, prime.WithListeners(listen(t), listen(t))); len(config.Problems(err)) != 1 {
		t.Errorf("%v, want one fault of the configuration", err)
	}
	cfg = newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) { c.Rules = 6 }).Load(1) // without rejoining
	cfg.Node.Storage.Mode = config.StorageEphemeral
	r, err := prime.Open(cfg, echo, prime.WithListeners(listen(t), listen(t)))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := prime.Open(cfg, echo, prime.WithListeners(listen(t), listen(t))); !errors.Is(err, prime.ErrFolderInUse) {
		t.Errorf("%v, want ErrFolderInUse", err)
	}
	if err := r.CloseNow(); err != nil {
		t.Error(err)
	}
	free := prime.WithListeners(listen(t), listen(t))
	if _, err := prime.Open(cfg, echo, free); !errors.Is(err, prime.ErrFolderUsed) || !strings.Contains(err.Error(), "prime init") {
		t.Errorf("%v, want ErrFolderUsed and the remedy", err)
	}
}

// TestFolderInUse: a second start of a folder is told so, and not that somebody has its port.
func TestFolderInUse(t *testing.T) { vtime.Test(t, testFolderInUse) }

func testFolderInUse(t *testing.T) {
	p := newPlan(t, 1, 0, nil)
	p.open(t, 1, echo)
	if _, err := prime.Open(p.Load(1), echo); !errors.Is(err, prime.ErrFolderInUse) {
		t.Errorf("%v, want ErrFolderInUse", err)
	}
}

// TestChangedCluster: a replica whose cluster.toml is not what it was says what differs, and not that its log is
// another's.
func TestChangedCluster(t *testing.T) { vtime.Test(t, testChangedCluster) }

func testChangedCluster(t *testing.T) {
	p := newPlan(t, 0, 0, nil)
	if err := p.open(t, 1, echo).CloseNow(); err != nil {
		t.Fatal(err)
	}
	changed := p.Load(1)
	changed.Cluster.Clients = nil
	free := func() prime.Option { return prime.WithListeners(listen(t), listen(t)) }
	_, err := prime.Open(changed, echo, free())
	found := config.Problems(err)
	if !errors.Is(err, prime.ErrStorage) || len(found) != 1 || found[0].Field != "clients" || found[0].Line == 0 ||
		!strings.Contains(found[0].Remedy, "cp ") {
		t.Errorf("%v, want that clients differ", err)
	}
	if err := os.Remove(filepath.Join(changed.Dir, config.StartedFile)); err != nil {
		t.Fatal(err)
	}
	_, err = prime.Open(changed, echo, free()) // as in a folder of release 1
	if !errors.Is(err, prime.ErrStorage) || !strings.Contains(err.Error(), config.ClusterFile+" was edited") {
		t.Errorf("without the copy: %v", err)
	}
	r, err := prime.Open(p.Load(1), echo, free())
	if err != nil {
		t.Fatal(err)
	}
	if err := r.CloseNow(); err != nil {
		t.Error(err)
	}
}

// TestCancelledSubmit: an update whose context has ended is not executed.
//
//make:test-race
func TestCancelledSubmit(t *testing.T) { vtime.Test(t, testCancelledSubmit) }

func testCancelledSubmit(t *testing.T) {
	r := newPlan(t, 0, 0, testcluster.ReplicasSubmit).open(t, 1, echo)
	ctx, cancel := context.WithCancel(within(t))
	cancel()
	_, err := r.Submit(ctx, []byte("too late"))
	if !errors.Is(err, context.Canceled) || errors.Is(err, prime.ErrOutcomeUnknown) {
		t.Errorf("%v, want that it was not submitted", err)
	}
	if n := r.Status().Counters.Submitted; n != 0 {
		t.Errorf("%d updates were accepted", n)
	}
}

// TestListenersClosed: whatever becomes of a start, the sockets that it was given are closed.
//
//make:test-race
func TestListenersClosed(t *testing.T) { vtime.Test(t, testListenersClosed) }

func testListenersClosed(t *testing.T) {
	p := newPlan(t, 0, 0, nil)
	for _, end := range []func(peers, clients net.Listener){
		func(peers, clients net.Listener) {
			if _, err := prime.Open(p.Load(1), nil, prime.WithListeners(peers, clients)); err == nil {
				t.Error("no application is no error")
			}
		},
		func(peers, clients net.Listener) {
			r, err := prime.Open(p.Load(1), echo, prime.WithListeners(peers, clients))
			if err != nil {
				t.Fatal(err)
			}
			if err := r.CloseNow(); err != nil {
				t.Error(err)
			}
		},
	} {
		peers, clients := listen(t), listen(t)
		end(peers, clients)
		for _, l := range []net.Listener{peers, clients} {
			if err := l.Close(); !errors.Is(err, net.ErrClosed) {
				t.Errorf("%s was left open: %v", l.Addr(), err)
			}
		}
	}
}

// TestInMemory: a cluster whose replicas are connected in memory and serve no other clients opens no port.
func TestInMemory(t *testing.T) { vtime.Test(t, testInMemory) }

func testInMemory(t *testing.T) {
	p := newPlan(t, 1, 0, testcluster.ReplicasSubmit)
	for id := 1; id <= 4; id++ {
		p.Listeners(id) // so that the replica could not open them
	}
	network := memory.NewNetwork(4)
	all := testcluster.Start(p.Cluster, func(cfg prime.Config) (*prime.Replica, error) {
		return prime.Open(cfg, echo, prime.WithTransport(network.Endpoint(cfg.Node.ID)), prime.WithoutClients())
	})
	submitAll(t, all, 100)
	settle(t, all, 400)
}

// TestHungApplication: an application that never returns cannot keep a replica from ending.
//
//make:test-race
func TestHungApplication(t *testing.T) { vtime.Test(t, testHungApplication) }

func testHungApplication(t *testing.T) {
	release, called, returned := make(chan struct{}), make(chan struct{}), make(chan struct{})
	hung := app.Func(func(app.Record) []byte {
		close(called)
		<-release
		close(returned)
		return nil
	})
	r := newPlan(t, 0, 0, testcluster.ReplicasSubmit).open(t, 1, hung)
	outcome := make(chan error, 1)
	r.SubmitAsync(context.Background(), nil, func(_ prime.Result, err error) { outcome <- err })
	<-called
	if err := r.CloseNow(); err == nil || !strings.Contains(err.Error(), "has not returned from Deliver") {
		t.Errorf("%v, want that the application has not returned", err)
	}
	if err := <-outcome; !errors.Is(err, prime.ErrOutcomeUnknown) || !errors.Is(err, prime.ErrClosed) {
		t.Errorf("%v, want ErrOutcomeUnknown", err)
	}
	close(release)
	<-returned
}

// TestPanic: a program whose application panics learns it: the replica ends, says why, and leaves nobody waiting.
//
//make:test-race
func TestPanic(t *testing.T) { vtime.Test(t, testPanic) }

func testPanic(t *testing.T) {
	p := newPlan(t, 0, 0, testcluster.ReplicasSubmit)
	r := p.open(t, 1, app.Func(func(app.Record) []byte { panic("no such account") }))
	ctx := within(t)
	if _, err := r.Submit(ctx, nil); !errors.Is(err, prime.ErrOutcomeUnknown) || !errors.Is(err, prime.ErrCrashed) {
		t.Errorf("%v, want ErrOutcomeUnknown and ErrCrashed", err)
	}
	select {
	case <-r.Done():
	case <-ctx.Done():
		t.Fatalf("the replica goes on: %s", r.Status().State)
	}
	if err := r.Err(); !errors.Is(err, prime.ErrCrashed) || !strings.Contains(err.Error(), "the application panicked: no such account") {
		t.Errorf("%v, want ErrCrashed and why", err)
	}
	if _, err := r.Submit(ctx, nil); err == nil {
		t.Error("it takes updates")
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
}
