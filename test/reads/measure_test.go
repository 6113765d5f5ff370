package reads

import (
	"context"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/rpc/operator"
)

// measures leaves a test to make reads: it takes minutes, or says how fast this machine is.
func measures(t *testing.T) {
	if os.Getenv("PRIME_READS") == "" {
		t.Skip("only with make reads")
	}
}

func median(all []time.Duration) time.Duration {
	slices.Sort(all)
	return all[len(all)/2]
}

// timed is how long something takes.
func timed(t *testing.T, do func() error) time.Duration {
	began := time.Now()
	if err := do(); err != nil {
		t.Fatal(err)
	}
	return time.Since(began)
}

// trips are bare round trips of a reader, one for each replica.
func trips(t *testing.T, c *procs.Cluster) (all []func() error) {
	for _, r := range c.Config.Replicas {
		asked := must(operator.Dial(within(t), r.ClientAddress, r.PublicKey, newKey()))
		t.Cleanup(func() { asked.Close() })
		_, conn, in, err := asked.Read(within(t), c.Config.Digest())
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, func() error {
			if err := send(conn, (&follower.Question{Topic: follower.Marks}).Append(nil)); err != nil {
				return err
			}
			_, err := receive(in)
			return err
		})
	}
	return all
}

// perSecond is how often so many workers do something together.
func perSecond(t *testing.T, workers int, do func(context.Context) error) float64 {
	var done atomic.Int64
	var all sync.WaitGroup
	ctx, began := within(t), time.Now()
	for range workers {
		all.Go(func() {
			for time.Since(began) < 2*time.Second {
				if err := do(ctx); err != nil {
					t.Error(err)
					return
				}
				done.Add(1)
			}
		})
	}
	all.Wait()
	return float64(done.Load()) / time.Since(began).Seconds()
}

// TestSpeed prints what reads take beside a bare round trip and beside updates, without and with a replica that always
// claims too much. Each pair is measured in alternation.
func TestSpeed(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	measures(t)
	c := start(t, 1, 0, nil)
	liar, address := newLiar(t, c)
	liar.mark.Store(1 << 60)
	writer := newClient(t, c, 0)
	for _, lies := range []string{"", address} {
		r, trips := newReader(t, c, lies), trips(t, c)
		must(increment(within(t), writer))
		ctx, reads, bare := within(t), []time.Duration{}, make([][]time.Duration, len(trips))
		for range 2000 {
			reads = append(reads, timed(t, func() error { return r.Barrier(ctx) }))
			for i, trip := range trips {
				bare[i] = append(bare[i], timed(t, trip))
			}
		}
		var usual []time.Duration
		for _, took := range bare {
			usual = append(usual, median(took))
		}
		slices.Sort(usual)
		var read, written []float64
		for range 3 {
			read = append(read, perSecond(t, 100, r.Barrier))
			written = append(written, perSecond(t, 100, func(ctx context.Context) error {
				_, err := r.Submit(ctx, make([]byte, 300))
				return err
			}))
		}
		slices.Sort(read)
		slices.Sort(written)
		t.Logf("liar %5v: a read takes %v, a round trip to the third replica %v; 100 make %.0f reads or %.0f updates a "+
			"second: %.0f times", lies != "", median(reads), usual[2], read[1], written[1], read[1]/written[1])
		r.Close()
	}
}

// flood has so many updates executed, as fast as that goes.
func flood(t *testing.T, c *procs.Cluster, updates int) {
	const clients = 8
	var all sync.WaitGroup
	for i := range clients {
		writer, open := newClient(t, c, 1+i), make(chan *client.Pending, 1000)
		all.Go(func() {
			defer close(open)
			for range updates / clients {
				p, err := writer.SubmitAsync(t.Context(), nil)
				if err != nil {
					t.Error(err)
					return
				}
				open <- p
			}
		})
		all.Go(func() {
			for p := range open {
				if _, err := p.Result(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
}

// TestLargeState: a follower starts beside a state of 1 GiB, while a client writes.
func TestLargeState(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	measures(t)
	c := start(t, 1, 0, func(o *procs.Options) { o.Node.App.StoreBytes, o.Limits.CheckpointOrdinals = 1<<30, 2000 })
	writer := newClient(t, c, 0)
	for ctx := within(t); ; {
		must(increment(ctx, writer))
		asked := must(operator.Dial(ctx, c.Config.Replicas[0].ClientAddress, c.Config.Replicas[0].PublicKey, newKey()))
		state := must(asked.State(ctx))
		if asked.Close(); state.Newest > 0 {
			break
		}
		for range 200 * min(1, max(0, 2000-int(state.Executed))) {
			must(increment(ctx, writer))
		}
	}
	var writing sync.WaitGroup
	var told atomic.Uint64
	var enough atomic.Bool
	writing.Go(func() {
		for ctx := within(t); !enough.Load(); {
			told.Store(must(increment(ctx, writer)))
		}
	})
	began := time.Now()
	r := newReader(t, c, "")
	took := time.Since(began)
	enough.Store(true)
	writing.Wait()
	if count := must(r.read(within(t))); count != told.Load() || r.jumps.Load() == 0 {
		t.Fatalf("the follower has %d of %d updates, after %d checkpoints", count, told.Load(), r.jumps.Load())
	}
	t.Logf("a follower has 1 GiB and all that came meanwhile after %v, by %d checkpoints", took, r.jumps.Load())
}

// TestLongAbsence: a follower stands still for ten million updates, and is back by itself.
func TestLongAbsence(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	measures(t)
	const updates = 10_000_000
	c := start(t, 1, 0, func(o *procs.Options) { o.Node.Storage.Mode = config.StorageEphemeral })
	r := newReader(t, c, "")
	r.stop.Lock()
	absent := timed(t, func() error {
		defer r.stop.Unlock()
		flood(t, c, updates)
		return nil
	})
	took := timed(t, func() error { return r.Barrier(within(t)) })
	if r.count.Load() != updates || r.jumps.Load() == 0 {
		t.Fatalf("the follower has %d updates, after %d checkpoints", r.count.Load(), r.jumps.Load())
	}
	t.Logf("a follower that missed %d updates in %v is back after %v", updates, absent.Round(time.Second), took)
}
