package health_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/api"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/primetest"
)

// patientCluster has an application that takes as long for an update as its payload says. Its replicas may
// submit, because its tests are about the queue behind Replica.Submit, and how Close drains that queue.
func patientCluster(t *testing.T) (*primetest.Cluster[app.Func], context.Context) {
	c := primetest.New(t, func(int, string) (app.Func, error) {
		return func(r app.Record) []byte {
			d, _ := time.ParseDuration(string(r.Payload))
			<-time.After(d)
			return nil
		}, nil
	}, primetest.WithReplicasSubmit())
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	return c, ctx
}

// importRows submits updates in a plain loop, which SubmitAsync paces. The result waits until all have succeeded.
func importRows(ctx context.Context, t *testing.T, r *prime.Replica, count int, payload string) (wait func()) {
	outcomes := make(chan error, count)
	for range count {
		r.SubmitAsync(ctx, []byte(payload), func(_ prime.Result, err error) { outcomes <- err })
	}
	return func() {
		t.Helper()
		for range count {
			if err := <-outcomes; err != nil {
				t.Fatal(err)
			}
		}
	}
}

// submitAtEach submits one update through each connection, concurrently. All must succeed.
func submitAtEach(ctx context.Context, t *testing.T, conns ...api.Conn) {
	var calls sync.WaitGroup
	for _, conn := range conns {
		calls.Go(func() {
			if _, err := conn.Submit(ctx, []byte("0s")); err != nil {
				t.Errorf("through a %T: %v", conn, err)
			}
		})
	}
	calls.Wait()
}

func TestPatientImportAtReplica(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, ctx := patientCluster(t)
		importRows(ctx, t, c.Replica(1), 3000, "5ms")()
	})
}

// One update takes long, as a migration does. There is no other load.
func TestPatientUpdateAfterLongOne(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, ctx := patientCluster(t)
		conn := c.Client().Conn()
		wait := importRows(ctx, t, c.Replica(1), 1, "12s")
		<-time.After(7 * time.Second)
		submitAtEach(ctx, t, c.Replica(1).Conn(), conn)
		wait()
	})
}

// A batch that takes as long as estimated is not a hang, so even calls without a deadline wait.
func TestSlowApplicationDelaysExcessLoad(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, ctx := patientCluster(t)
		conn := c.Client().Conn()
		importRows(ctx, t, c.Replica(1), 1, "200ms")()
		wait := importRows(ctx, t, c.Replica(1), 100, "200ms")
		<-time.After(12 * time.Second) // the first window of 64 updates is still being executed
		if h := c.Replica(1).Status().Health; h.Condition != "busy" {
			t.Errorf("%+v, want busy", h)
		}
		submitAtEach(t.Context(), t, c.Replica(1).Conn(), conn)
		wait()
	})
}

func TestHangRefusesOnlyCallsWithoutDeadline(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, ctx := patientCluster(t)
		r, conn, limits := c.Replica(1), c.Client().Conn(), c.Config().Limits
		first, err := r.Submit(ctx, []byte("50ms"))
		if err != nil {
			t.Fatal(err)
		}
		importRows(ctx, t, r, 1, "20s")
		<-time.After(12 * time.Second)
		wait := importRows(ctx, t, r, limits.SessionWindow-1, "0s") // fills the window
		<-time.After(2 * time.Second)                               // the backlog grows, which must not excuse the call
		if _, err := r.Submit(t.Context(), nil); !errors.Is(err, prime.ErrOverloaded) {
			t.Errorf("without a deadline: %v, want ErrOverloaded", err)
		}
		if _, err := r.Submit(t.Context(), make([]byte, limits.UpdateBytes+1)); !errors.Is(err, prime.ErrOversized) {
			t.Errorf("above the size limit: %v, want ErrOversized", err)
		}
		if again, err := r.Resume(t.Context(), first.Seq, []byte("50ms")); err != nil || again.Ordinal != first.Ordinal {
			t.Errorf("a stored result: %+v, %v; want %+v", again, err, first)
		}
		submitAtEach(ctx, t, r.Conn(), conn)
		wait()
	})
}
