package verified_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
	"github.com/primebft/prime/internal/lab/wait"
)

const (
	day      = 24 * time.Hour
	tenYears = 3653 * day
)

// clocks is a cluster with one frontend, whose clocks a test sets.
type clocks struct {
	*verified.Store
	t     *testing.T
	ctx   context.Context
	wrong [5]atomic.Int64 // errors in nanoseconds: of the frontend's clock, then by replica
}

func withClocks(t *testing.T) *clocks {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	c := &clocks{t: t, ctx: ctx}
	wrong := func(i int) time.Duration { return time.Duration(c.wrong[i].Load()) }
	cfg := verifiedtest.Replicas(t, 1, func() net.Listener { return verifiedtest.Listen(t) }, verifiedtest.Ahead(wrong))[0]
	var err error
	if c.Store, err = verified.StartWithClock(cfg, func() time.Time { return time.Now().Add(wrong(0)) }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// set gives clocks an error; 0 is the frontend's.
func (c *clocks) set(wrong time.Duration, which ...int) {
	for _, i := range which {
		c.wrong[i].Store(int64(wrong))
	}
}

func (c *clocks) put() error {
	_, err := c.Do(c.ctx, &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("k")}})
	return err
}

// want writes, and checks the frontend's warning.
func (c *clocks) want(want error, warning string) {
	c.t.Helper()
	for range 3 {
		if err := c.put(); !errors.Is(err, want) {
			c.t.Fatalf("a write returns %v, want %v", err, want)
		}
	}
	if got := c.ClockWarning(); !strings.Contains(got, warning) || (got == "") != (warning == "") {
		c.t.Errorf("the warning is %q, want %q", got, warning)
	}
}

// reach writes until ordered time is nearly so far ahead of the correct time.
func (c *clocks) reach(ahead time.Duration) {
	c.t.Helper()
	for time.Duration(c.wrong[0].Load())+c.OrderedLead() < ahead-time.Minute || c.put() != nil {
		if err := c.put(); err != nil && !errors.Is(err, store.ErrClock) {
			c.t.Fatal(err)
		}
	}
}

const aheadOfFrontend = "ahead of this frontend's clock"

// TestByzantineReplicaWithOneFastClock: r3 is correct, and its clock is an hour ahead. That alone does no harm. If r4,
// which is faulty, states the same time, ordered time is an hour ahead. Frontends write all the same, and afterwards.
func TestByzantineReplicaWithOneFastClock(t *testing.T) {
	c := withClocks(t)
	c.set(time.Hour, 3)
	c.want(nil, "")
	c.set(time.Hour, 4)
	c.reach(time.Hour)
	c.want(nil, aheadOfFrontend)
	c.set(0, 3, 4)
	c.want(nil, aheadOfFrontend)
}

// TestLeasesWhileTimeIsAhead: a lease outlives a step of ordered time by ten years. After the clocks are corrected, it
// is renewed, and expires when it is not.
func TestLeasesWhileTimeIsAhead(t *testing.T) {
	c := withClocks(t)
	grant := func(id, ttl int64) {
		if _, err := c.Do(c.ctx, &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: id, TTL: ttl}}); err != nil {
			t.Fatal(err)
		}
	}
	grant(1, 3600)
	c.set(tenYears, 1, 2, 3, 4)
	c.reach(tenYears)
	c.set(0, 1, 2, 3, 4)
	c.want(nil, aheadOfFrontend)
	if _, err := c.Renew(c.ctx, "", 1); err != nil {
		t.Fatal(err)
	}
	if l, _ := c.View().Lease(1, false); (l.Deadline.Sub(c.Now()) - time.Hour).Abs() > 10*time.Minute {
		t.Errorf("a lease of an hour has %v left", l.Deadline.Sub(c.Now()))
	}
	grant(2, 2)
	wait.Until(t, "the lease expires", func() bool { return len(c.View().Leases()) <= 1 })
}

// TestWrongClockOfAFrontend: a frontend whose clock is behind writes, one whose clock is ahead does not, and both warn
// until the clock is corrected.
func TestWrongClockOfAFrontend(t *testing.T) {
	for _, wrong := range []time.Duration{day, tenYears} {
		t.Run(fmt.Sprint(wrong), func(t *testing.T) {
			c := withClocks(t)
			c.set(-wrong, 0)
			c.want(nil, aheadOfFrontend)
			c.set(wrong, 0)
			c.want(store.ErrClock, "ahead of ordered time")
			if c.set(0, 0); c.OrderedLead().Abs() > time.Hour {
				t.Errorf("after the correction, ordered time leads by %v", c.OrderedLead())
			}
			c.want(nil, "")
		})
	}
}

// TestNoRaiseToAClockThatIsBehind: such a raise could repeat revisions. As after a restore, the store has no recent
// record, so only a new one shows the error.
func TestNoRaiseToAClockThatIsBehind(t *testing.T) {
	for name, remedy := range map[string]func(*clocks){
		"corrected": func(c *clocks) { c.set(0, 0) },
		"confirmed": func(c *clocks) { c.TrustClock() },
	} {
		t.Run(name, func(t *testing.T) {
			c := withClocks(t)
			old := c.View().KV.Rev()
			c.set(-day, 0)
			c.AssumeForced()
			barrier := c.Barrier(c.ctx)
			_, imported := c.Import(c.ctx, "unread.db", false, nil)
			for _, err := range []error{barrier, imported, c.put()} {
				if err == nil || !strings.Contains(err.Error(), "prime-etcd bump-revision") {
					t.Errorf("got %v, want a refusal with its remedy", err)
				}
			}
			if got := c.View().KV.Rev(); got != old {
				t.Fatalf("the revision went from %d to %d", old, got)
			}
			remedy(c)
			if err := c.Barrier(c.ctx); err != nil || c.View().KV.FirstRev() <= old {
				t.Errorf("after the remedy, the history begins at %d: %v", c.View().KV.FirstRev(), err)
			}
		})
	}
}

// A fixed step would give every restore or import of this state the same revision.
func TestNoRaiseOfARevisionAboveTheClock(t *testing.T) {
	c := withClocks(t)
	for _, wrong := range []time.Duration{0, -day} { // the second raise adds the step
		c.set(wrong, 0)
		if err := c.BumpRevision(c.ctx); err != nil {
			t.Fatal(err)
		}
	}
	c.set(0, 0)
	old, file := c.View().KV.Rev(), filepath.Join(t.TempDir(), "snapshot.db")
	if err := c.Export(file); err != nil {
		t.Fatal(err)
	}
	refused := func(err error) bool { return err != nil && strings.Contains(err.Error(), "is above the clock") }
	c.AssumeRolledBack()
	if err := c.Barrier(c.ctx); !refused(err) || c.View().KV.Rev() != old {
		t.Errorf("the revision went from %d to %d: %v", old, c.View().KV.Rev(), err)
	}
	t.Run("import", func(t *testing.T) {
		c := withClocks(t)
		if _, err := c.Import(c.ctx, file, false, nil); !refused(err) {
			t.Fatalf("got %v, want a refusal", err)
		}
		_, err := c.Import(c.ctx, file, true, nil)
		if err := errors.Join(err, c.BumpRevision(c.ctx)); err != nil || c.View().KV.Rev() <= old {
			t.Errorf("after the remedy, the revision went from %d to %d: %v", old, c.View().KV.Rev(), err)
		}
	})
}
