package replica

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/server/ownclient"
	"github.com/primebft/prime/internal/sim/memfs"
)

func submit(t *testing.T, r *Replica, payload string) (ownclient.Result, error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return r.Own().Do(ctx, ownclient.Request{Payload: []byte(payload)})
}

func mustOpen(t *testing.T, open func(app.Func) (*Replica, error)) *Replica {
	t.Helper()
	r, err := open(noResult)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.CloseNow() })
	return r
}

// TestRestartWithTheSameClock: two runs start their numbers at the same time of day. An update that is submitted during
// the replay must not get the result of an update of the first run. It may be refused once.
func TestRestartWithTheSameClock(t *testing.T) {
	withSingleReplica(t, func(t *testing.T, _ *memfs.FS, open func(app.Func) (*Replica, error)) {
		r := mustOpen(t, open)
		<-time.After(2 * time.Second)
		restart := time.Now().Add(5 * time.Second)
		r.Own().NumberFrom(restart)
		var last ownclient.Result
		for range 100 { // so that the replay takes longer than a submission
			var err error
			if last, err = submit(t, r, "increment"); err != nil {
				t.Fatal(err)
			}
		}
		if err := r.Close(); err != nil || time.Now().After(restart) {
			t.Fatalf("closed at %v, want by %v: %v", time.Now(), restart, err)
		}
		<-time.After(time.Until(restart))
		r = mustOpen(t, open)
		got, err := submit(t, r, "increment")
		if errors.Is(err, ownclient.ErrSessionExpired) {
			got, err = submit(t, r, "increment")
		}
		if err != nil || got.Ordinal <= last.Ordinal {
			t.Errorf("executed at ordinal %d, want after %d: %v", got.Ordinal, last.Ordinal, err)
		}
	})
}

// TestNumberOfAnotherUpdate: an update fails if its number turns out to be used, and succeeds when it is submitted
// again.
func TestNumberOfAnotherUpdate(t *testing.T) {
	withSingleReplica(t, func(t *testing.T, _ *memfs.FS, open func(app.Func) (*Replica, error)) {
		executing := make(chan struct{})
		r, err := open(func(record app.Record) []byte {
			<-executing
			clear(record.Payload) // an application may do this
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		defer r.CloseNow()
		<-time.After(2 * time.Second)
		clock := time.Now()
		r.Own().NumberFrom(clock)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = r.Own().Do(ctx, ownclient.Request{Payload: []byte("in flight")})
		if !errors.Is(err, ownclient.ErrOutcomeUnknown) {
			t.Errorf("the first update ended with %v, want an unknown outcome", err)
		}
		r.Own().NumberFrom(clock)
		outcome := submitAndWait(r)
		close(executing)
		if err := <-outcome; !errors.Is(err, ownclient.ErrSessionExpired) {
			t.Errorf("before the first result: %v, want ErrSessionExpired", err)
		}
		r.Own().NumberFrom(clock)
		if _, err := submit(t, r, "new"); !errors.Is(err, ownclient.ErrSessionExpired) {
			t.Errorf("after the first result: %v, want ErrSessionExpired", err)
		}
		if _, err := submit(t, r, "new"); err != nil {
			t.Errorf("submitted again: %v", err)
		}
	})
}
