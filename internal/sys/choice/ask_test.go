package choice

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

var (
	four       = []string{"a", "b", "c", "d"}
	errRefused = errors.New("refused")
)

// after answers with the replica's index after its delay. A delay of 0 is a refusal.
func after(delays ...time.Duration) func(context.Context, int) (int, error) {
	return func(ctx context.Context, i int) (int, error) {
		if delays[i] == 0 {
			return -1, errRefused
		}
		select {
		case <-time.After(delays[i]):
			return i, nil
		case <-ctx.Done():
			return -1, context.Cause(ctx)
		}
	}
}

func TestFirst(t *testing.T) {
	for _, c := range []struct {
		delays []time.Duration
		want   int
		took   time.Duration
	}{
		{[]time.Duration{ms, ms, ms, ms}, 0, ms},
		{[]time.Duration{time.Hour, 0, ms, ms}, 2, commandDelay + ms},
		{[]time.Duration{time.Minute, 0, 0, 0}, 0, time.Minute},
		{[]time.Duration{0, 0, 0, 0}, -1, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			got, err := First(t.Context(), four, after(c.delays...))
			if got != c.want || errors.Is(err, errRefused) != (got < 0) || time.Since(began) != c.took {
				t.Errorf("%v: got %d, %v after %v", c.delays, got, err, time.Since(began))
			}
		})
	}
}

func TestAllWaitsOnceForASilentReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := Remember(t.Context())
		check := func(want time.Duration, heard bool, delays ...time.Duration) {
			t.Helper()
			began, quorum := time.Now(), AtLeast(3, func(err error) bool { return err == nil })
			errs := All(ctx, four, quorum, func(ctx context.Context, i int) error {
				_, err := after(delays...)(ctx, i)
				return err
			})
			if time.Since(began) != want || (errs[0] == nil) != heard {
				t.Errorf("%v after %v, want %v", errs, time.Since(began), want)
			}
		}
		check(time.Second, true, time.Second, ms, ms, ms)
		check(ms+MaxDelay, false, time.Hour, ms, ms, ms)
		check(ms+shortGrace, false, time.Hour, ms, ms, ms)
		if got, _ := First(ctx, four, after(ms, ms, ms, ms)); got != 1 {
			t.Errorf("replica %d was asked first", got)
		}
		check(time.Minute, true, time.Minute, 0, ms, ms) // it is needed
	})
}
