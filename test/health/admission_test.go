package health_test

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/primetest"
)

func TestAbandonedUpdatesAreDropped(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, ctx := patientCluster(t)
		r := c.Replica(1)
		wait := importRows(ctx, t, r, 1, "5s")
		<-time.After(2 * time.Second)
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if _, err := r.Submit(brief, make([]byte, 10<<10)); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		wait()
		<-time.After(time.Second)
		if s := r.Status(); s.Updates.Executed != 1 || s.Counters.Overloaded != 1 {
			t.Errorf("%d updates were executed, and %d dropped", s.Updates.Executed, s.Counters.Overloaded)
		}
	})
}

// The program submits three times what the application executes, with timeouts that are shorter than its queue.
//
//make:test-long
func TestProgramOverloadsItsReplica(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, ctx := patientCluster(t)
		r := c.Replica(1)
		var calls sync.WaitGroup
		var succeeded atomic.Int64
		for range 15 * 150 {
			calls.Go(func() {
				brief, cancel := context.WithTimeout(ctx, 3*time.Second)
				defer cancel()
				if _, err := r.Submit(brief, []byte("20ms")); err == nil {
					succeeded.Add(1)
				}
			})
			<-time.After(time.Second / 150)
		}
		warns := func() bool {
			return slices.ContainsFunc(r.Status().Troubles, func(w health.Trouble) bool { return w.Name == "overloaded" })
		}
		if a := r.Status().Admission; succeeded.Load() < 15*40 || a.Bottleneck != "application" || a.WaitS < 1 || !warns() {
			t.Errorf("%d updates succeeded, warning %v, %+v", succeeded.Load(), warns(), a)
		}
		want(t, r, "ok", 1)
		calls.Wait()
		if <-time.After(5 * time.Second); warns() {
			t.Error("the warning outlasts the overload")
		}
	})
}

func TestHungApplicationUnderLoad(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := primetest.New(t, newStickyApp)
		c.App(4).perRecord.Store(int64(time.Second))
		submitMany(t, c, 4, 1)
		c.WaitConverged()
		c.App(4).blocked.Store(true)
		submitMany(t, c, 1, 30)
		<-time.After(15 * time.Second)
		want(t, c.Replica(4), "unhealthy", 0)
	})
}

// An import waits for long, but its replica stays ready. Close then leaves the peers only a window of it.
func TestCloseDuringAnImport(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, ctx := patientCluster(t)
		importRows(ctx, t, c.Replica(4), 1000, "20ms")
		<-time.After(7 * time.Second)
		want(t, c.Replica(4), "ok", 1)
		if err := c.Replica(4).Close(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Close: %v, want a missed deadline", err)
		}
		c.Kill(4)
		brief, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		submitAtEach(brief, t, c.Replica(1).Conn())
	})
}

// The import needs 4.5 s of the 5 s of timing.drain.
func TestCloseCompletesAnImportThatFits(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, ctx := patientCluster(t)
		wait := importRows(ctx, t, c.Replica(4), 900, "5ms")
		if err := c.Replica(4).Close(); err != nil {
			t.Error(err)
		}
		c.Kill(4)
		wait()
	})
}

func TestDrainContinuesInTheNextEpoch(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, ctx := patientCluster(t)
		r := c.Replica(4)
		first, wait := r.Status().Epoch, importRows(ctx, t, r, 600, "5ms")
		var closing sync.WaitGroup
		defer closing.Wait()
		closing.Go(func() {
			<-time.After(400 * time.Millisecond)
			before := r.Status().Epoch
			if err := r.Close(); err != nil || before != first || r.Status().Epoch == first {
				t.Errorf("Close, from epoch %d to %d: %v", before, r.Status().Epoch, err)
			}
			c.Kill(4)
		})
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20002"}})
		wait()
	})
}

//make:test-long
//make:test-virtual completed
func TestCloseBetweenEpochs(t *testing.T) {
	for name, test := range map[string]struct {
		updates   int
		interrupt bool
		want      error
	}{"completed": {3, false, nil}, "interrupted": {3, true, prime.ErrClosed}, "interrupted and idle": {0, true, nil}} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, ctx := patientCluster(t)
				between := pauseBetweenEpochs(t, c, 4)
				r := c.Replica(4)
				var calls sync.WaitGroup
				defer calls.Wait()
				calls.Go(func() {
					defer c.Kill(4)
					<-between
					for range test.updates {
						r.SubmitAsync(ctx, nil, func(_ prime.Result, err error) {
							if !errors.Is(err, test.want) {
								t.Errorf("accepted update: %v, want %v", err, test.want)
							}
						})
					}
					time.AfterFunc(time.Millisecond, func() {
						r.SubmitAsync(ctx, nil, func(_ prime.Result, err error) {
							if !errors.Is(err, prime.ErrClosed) || errors.Is(err, prime.ErrOutcomeUnknown) {
								t.Errorf("update during Close: %v, want a refusal", err)
							}
						})
						if test.interrupt {
							_ = r.CloseNow()
						}
					})
					if err := r.Close(); !errors.Is(err, test.want) {
						t.Errorf("Close: %v, want %v", err, test.want)
					}
				})
				c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20002"}})
			})
		})
	}
}

// pauseBetweenEpochs restarts a replica on a disk that delays the opening of its next write-ahead log by a second. The
// channel is closed when that delay begins.
func pauseBetweenEpochs(t *testing.T, c *primetest.Cluster[app.Func], id int) <-chan struct{} {
	between := make(chan struct{})
	var armed atomic.Bool
	c.Kill(id)
	t.Cleanup(vfs.Intercept(c.Dir(id), func(op vfs.Op) (func(), error) {
		if op.Kind == vfs.KindMkdir && strings.HasPrefix(op.Path, filepath.Join(c.Dir(id), datadir.LogDir)) &&
			armed.Swap(false) {
			close(between)
			<-time.After(time.Second)
		}
		return func() {}, nil
	}))
	c.Restart(id)
	c.WaitConverged()
	armed.Store(true)
	return between
}

// Cheap updates open the window. Other callers then wait for one window of costly updates, and not for the import.
func TestCostlyBurstAfterACheapOne(t *testing.T) {
	virtual(t, func(t *testing.T) {
		const cheap, cost, reserve = 100, 100 * time.Millisecond, 8
		c, ctx := patientCluster(t)
		origin, other := c.Replica(4), c.Replica(1)
		importRows(ctx, t, origin, cheap, "0s")()
		<-time.After(time.Second)
		window := origin.Status().Admission.Window
		if window > 5*cheap {
			t.Fatalf("%d updates have opened a window of %d", cheap, window)
		}
		bounded, cancel := context.WithTimeout(ctx, time.Duration(window+reserve)*cost+time.Second)
		defer cancel()
		importRows(ctx, t, origin, 1000, cost.String())
		<-time.After(time.Second)
		wait := importRows(bounded, t, other, 1, "0s")
		for range 3 {
			<-time.After(5 * time.Second)
			for _, id := range c.IDs() {
				if r := c.Replica(id); passes(r, "readyz") || !passes(r, "healthz") {
					t.Errorf("r%d: %+v, want live and not ready", id, r.Status().Health)
				}
			}
		}
		wait()
		<-time.After(2 * time.Second)
		brief, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		submitAtEach(brief, t, other.Conn())
		if s := origin.Status(); s.Admission.Waiting == 0 || !passes(origin, "readyz") || !passes(other, "readyz") {
			t.Errorf("%+v, %+v; want ready replicas while the import continues", s.Health, s.Admission)
		}
	})
}
