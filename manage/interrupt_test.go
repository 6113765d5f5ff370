package manage_test

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// fuse is a context that ends when it has been checked a number of times. A call checks it before every stage.
type fuse struct {
	context.Context
	cancel func()
	left   atomic.Int32
}

func (f *fuse) Err() error {
	if f.left.Add(-1) < 0 {
		f.cancel()
	}
	return f.Context.Err()
}

// command begins epoch 2.
type command func(context.Context) (*manage.Result, error)

// TestInterruptAtEveryStage compares what an interrupted call says with what the cluster then does.
//
//make:test-long
func TestInterruptAtEveryStage(t *testing.T) {
	const before, after = "before the change was committed", "after the change was committed"
	const voting, deciding = "during the vote", "while the change was being committed"
	for name, x := range map[string]struct {
		prepare func(*testing.T) (*testcluster.Cluster, command)
		says    []string
	}{
		"ordinary": {ordinaryChange, []string{after, before, voting, deciding}},
		"file":     {signedChange, []string{after, before, voting, deciding}},
		"forced":   {forcedChange, []string{before, "survivors may have accepted the change"}},
		"reset":    {resetChange, []string{before, deciding}},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() {
				t.Skip("long test: make test-all runs it")
			}
			said := map[string]bool{}
			for checks, done := int32(0), false; !done && !t.Failed(); checks++ {
				vtime.Test(t, func(t *testing.T) {
					l, call := x.prepare(t)
					ctx := new(fuse)
					ctx.Context, ctx.cancel = context.WithCancel(t.Context())
					ctx.left.Store(checks)
					r, err := call(ctx)
					vtime.Elapse(2 * time.Second)
					epoch := epochOf(t, l, 1)
					if done = err == nil; done {
						ends(t, manage.OutcomeRunning, epoch)(r, err)
						return
					}
					i := slices.IndexFunc(x.says, func(s string) bool { return strings.Contains(err.Error(), s) })
					if i < 0 || !errors.Is(err, context.Canceled) {
						t.Fatalf("check %d: %v", checks, err)
					}
					text := x.says[i]
					said[text] = true
					untrue := (text == before && epoch != 1) || (text == after && epoch != 2)
					if pending := text != before; untrue || errors.Is(err, manage.ErrPending) != pending || (r != nil) != pending {
						t.Fatalf("check %d: r1 is in epoch %d after %v, with result %+v", checks, epoch, err, r)
					}
					if epoch == 1 {
						ends(t, manage.OutcomeRunning, 2)(call(t.Context()))
					}
				})
			}
			if got := slices.Sorted(maps.Keys(said)); !slices.Equal(got, x.says) {
				t.Errorf("the calls said %q, want %q", got, x.says)
			}
		})
	}
}

func ordinaryChange(t *testing.T) (*testcluster.Cluster, command) {
	key := newKey()
	l, _ := running(t, 0, 1, key)
	return l, func(ctx context.Context) (*manage.Result, error) {
		return manage.Cluster{Dir: l.Dir}.Reconfigure(ctx, setting("limits.sessions=20000"), key)
	}
}

func signedChange(t *testing.T) (*testcluster.Cluster, command) {
	key, change := newKey(), setting("limits.sessions=20000")
	l, _ := running(t, 0, 1, key)
	c := manage.Cluster{Dir: l.Dir}
	change.Out = filepath.Join(t.TempDir(), "change.json")
	must(c.Reconfigure(t.Context(), change, key))
	return l, func(ctx context.Context) (*manage.Result, error) { return c.Submit(ctx, change.Out) }
}

func forcedChange(t *testing.T) (*testcluster.Cluster, command) {
	key := newKey()
	l, replicas := running(t, 1, 1, key)
	for _, lost := range replicas[1:] {
		lost.CloseNow()
	}
	return l, func(ctx context.Context) (*manage.Result, error) {
		return manage.Cluster{Dir: l.Dir, Confirm: accept}.Reconfigure(ctx, shrinking(""), key)
	}
}

func resetChange(t *testing.T) (*testcluster.Cluster, command) {
	key, l := newKey(), resettable(t)
	must(0, manage.InstallOperators(l.Dir, operatorsOf(1, key)))
	replicas := testcluster.Start(l, open)
	wantState(t, replicas[0], "a", "a")
	for _, r := range replicas {
		r.CloseNow()
	}
	var processes sync.WaitGroup
	for i := range replicas {
		r := start(t, l, i+1)
		processes.Go(func() { // as prime run does, it opens the replica again after a reset
			select {
			case <-r.Done():
			case <-t.Context().Done():
				return
			}
			r.CloseNow()
			defer must(open(must(config.Load(l.ReplicaDir(i + 1))))).CloseNow()
			<-t.Context().Done()
		})
	}
	t.Cleanup(processes.Wait)
	c := manage.Cluster{Dir: l.Dir, Confirm: accept}
	wait.Until(t, "the replicas have resigned", func() bool {
		_, err := c.Reconfigure(t.Context(), manage.Change{Survivors: true, DryRun: true})
		return err == nil
	})
	return l, func(ctx context.Context) (*manage.Result, error) {
		return c.Reconfigure(ctx, manage.Change{Survivors: true}, key)
	}
}

// TestRestartLosesApprovalOfReset interrupts a reset that two of four replicas have approved. They have the approval
// only in memory, so the call must not say that the cluster resets automatically.
func TestRestartLosesApprovalOfReset(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		key, l := newKey(), resettable(t)
		must(0, manage.InstallOperators(l.Dir, operatorsOf(1, key)))
		replicas := testcluster.Start(l, open)
		wantState(t, replicas[0], "a", "a")
		for _, r := range replicas {
			r.CloseNow()
		}
		first, second := start(t, l, 1), start(t, l, 2)
		c := manage.Cluster{Dir: l.Dir, Confirm: accept}
		wait.Until(t, "the replicas have resigned", func() bool {
			_, err := c.Reconfigure(t.Context(), manage.Change{Survivors: true, DryRun: true})
			return err == nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err := c.Reconfigure(ctx, manage.Change{Survivors: true}, key)
		first.CloseNow()
		second.CloseNow()
		for id := 1; id <= 4; id++ {
			start(t, l, id)
		}
		vtime.Elapse(5 * time.Second)
		if epoch := epochOf(t, l, 1); epoch != 1 {
			t.Fatalf("r1 is in epoch %d without a new approval", epoch)
		}
		if !errors.Is(err, manage.ErrPending) || !strings.Contains(err.Error(), "while the change was being committed") {
			t.Errorf("got %v, want an unknown outcome", err)
		}
	})
}
