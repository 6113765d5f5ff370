package health_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/health"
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
		submitMany(t, c.Replica(4), 1)
		c.App(4).blocked.Store(true)
		submitMany(t, c.Replica(1), 30)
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
