package primetest_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// submittingReplica returns the only replica of a cluster in which replicas may submit.
func submittingReplica(t *testing.T) *prime.Replica {
	c := primetest.New(t, newCounter, primetest.WithSize(0, 0), primetest.WithReplicasSubmit())
	t.Cleanup(func() { c.Kill(1) }) // the test may close it
	return c.Replica(1)
}

// Each callback submits the next update, while the session window is full.
func TestSubmitAsyncFromItsCallback(t *testing.T) {
	for _, method := range []string{"SubmitAsync", "SubmitNoted", "Submit"} {
		vtime.Run(t, method, func(t *testing.T) {
			r := submittingReplica(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var calls sync.WaitGroup
			var executed atomic.Int64
			var submit func(more int)
			submit = func(more int) {
				calls.Add(1)
				done := func(_ prime.Result, err error) {
					defer calls.Done()
					if err == nil && executed.Add(1) > 0 && more > 0 {
						submit(more - 1)
					}
				}
				switch {
				case method == "SubmitNoted":
					r.SubmitNoted(ctx, []byte("1"), func(uint64) error { return nil }, done)
				case method == "Submit" && more == 0 && executed.Load()%100 == 0:
					done(r.Submit(ctx, []byte("1")))
				default:
					r.SubmitAsync(ctx, []byte("1"), done)
				}
			}
			for range 2000 {
				submit(2)
			}
			calls.Wait()
			if executed.Load() != 6000 {
				t.Errorf("%d of 6000 updates were executed", executed.Load())
			}
		})
	}
}

// A blocked callback stops neither the replica nor Submit, and limits the results that SubmitAsync accumulates.
func TestBlockedCallback(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := submittingReplica(t)
		release := make(chan struct{})
		var order []uint64 // needs no lock: callbacks run one at a time, and before Close returns
		accepted := 0
		for refused := false; !refused && accepted < 5000; accepted++ {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			r.SubmitAsync(ctx, []byte("1"), func(result prime.Result, err error) {
				if err != nil {
					refused = errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, prime.ErrOutcomeUnknown)
					return
				}
				<-release
				vtime.Elapse(time.Millisecond)
				order = append(order, result.Seq)
			})
		}
		if accepted--; accepted < 1024 || accepted > 2048 {
			t.Errorf("%d updates were accepted behind a blocked callback, want 1024 to 2048", accepted)
		}
		if _, err := r.Submit(t.Context(), []byte("1")); err != nil {
			t.Errorf("Submit beside a blocked callback: %v", err)
		}
		close(release)
		if err := r.Close(); err != nil || len(order) != accepted || !slices.IsSorted(order) {
			t.Errorf("Close: %v, after %d of %d callbacks; in order: %v", err, len(order), accepted,
				slices.IsSorted(order))
		}
	})
}

func TestCloseFromACallback(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r, closed := submittingReplica(t), make(chan error)
		r.SubmitAsync(t.Context(), []byte("1"), func(prime.Result, error) { closed <- r.Close() })
		if err := <-closed; err != nil {
			t.Error(err)
		}
	})
}
