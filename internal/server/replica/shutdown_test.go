package replica

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/server/ownclient"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
)

// withSingleReplica runs a test in virtual time. open opens the only replica of a cluster on the disk.
func withSingleReplica(t *testing.T, test func(t *testing.T, disk *memfs.FS, open func(app.Func) (*Replica, error))) {
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New("/shutdown")
		defer vfs.Mount("/shutdown", disk)()
		defer vnet.Use(memnet.New())()
		c := testcluster.New(t, testcluster.Options{Dir: "/shutdown/cluster", Configure: testcluster.ReplicasSubmit})
		test(t, disk, func(a app.Func) (*Replica, error) {
			return Open(c.Load(1), a, Options{Log: slog.New(slog.DiscardHandler)})
		})
	})
}

func noResult(app.Record) []byte { return nil }

// submitAndWait submits an update, waits until nothing more happens to it, and returns where its error will arrive.
func submitAndWait(r *Replica) <-chan error {
	outcome := make(chan error, 1)
	r.Own().Submit(context.Background(), ownclient.Request{Payload: []byte("x")},
		func(_ ownclient.Result, err error) { outcome <- err })
	<-time.After(time.Second)
	return outcome
}

// TestCloseNowWithAHungDisk: Close and CloseNow return at the deadline, whichever goroutine hangs, and the directory
// stays locked until the write has returned.
func TestCloseNowWithAHungDisk(t *testing.T) {
	for _, c := range []struct {
		file  string
		close func(*Replica) error
		want  time.Duration
	}{
		{datadir.LogDir, (*Replica).CloseNow, stopTimeout},
		{datadir.LogDir, (*Replica).Close, config.Local().Timing.Drain + stopTimeout},
		{datadir.ApplicationFile, (*Replica).CloseNow, stopTimeout}, // written by the application's goroutine
	} {
		withSingleReplica(t, func(t *testing.T, disk *memfs.FS, open func(app.Func) (*Replica, error)) {
			r, err := open(noResult)
			if err != nil {
				t.Fatal(err)
			}
			release := make(chan struct{})
			disk.SetHook(func(op memfs.Op) error {
				if op.Kind == vfs.KindSync && strings.Contains(op.Path, c.file) {
					<-release
				}
				return nil
			})
			outcome := submitAndWait(r)
			begun := time.Now()
			if err := c.close(r); !errors.Is(err, errStopTimeout) || r.Err() == nil || time.Since(begun) != c.want {
				t.Errorf("%s: returned %v after %v, with Err %v", c.file, err, time.Since(begun), r.Err())
			}
			err, state := <-outcome, r.Status().State
			if !errors.Is(err, ownclient.ErrOutcomeUnknown) || state != node.StateClosed {
				t.Errorf("%s: the update ends with %v, in state %q", c.file, err, state)
			}
			if _, err := open(noResult); !errors.Is(err, dirlock.ErrInUse) {
				t.Errorf("%s: while the write hangs, Open returns %v", c.file, err)
			}
			close(release)
			<-time.After(time.Second)
			if r, err = open(noResult); err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(<-submitAndWait(r), r.Close()); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestCloseNowFromDeliver: an application that does not return is abandoned after a second, and keeps no lock.
func TestCloseNowFromDeliver(t *testing.T) {
	withSingleReplica(t, func(t *testing.T, _ *memfs.FS, open func(app.Func) (*Replica, error)) {
		opened := make(chan *Replica, 1)
		r, err := open(func(app.Record) []byte {
			r, begun := <-opened, time.Now()
			if err := r.CloseNow(); !errors.Is(err, errAppAbandoned) || time.Since(begun) != delivery.Grace {
				t.Errorf("returned %v after %v", err, time.Since(begun))
			}
			return nil
		})
		if opened <- r; err != nil {
			t.Fatal(err)
		}
		submitAndWait(r)
		<-r.Done()
		if r, err = open(noResult); err != nil {
			t.Fatal(err)
		}
		r.CloseNow()
	})
}

func TestOnlyVotingPeersAllowAHandover(t *testing.T) {
	for want, states := range map[bool]string{
		true:  "running application-behind application-failed application-transferring",
		false: "draining closed restoring starting joining crashed renewing resetting leaving disconnected",
	} {
		for state := range strings.FieldsSeq(states) {
			if keepsVoting(state) != want {
				t.Errorf("%s: want %v", state, want)
			}
		}
	}
}

func TestInterruptedCloseReportsDroppedUpdates(t *testing.T) {
	withSingleReplica(t, func(t *testing.T, _ *memfs.FS, open func(app.Func) (*Replica, error)) {
		r, err := open(func(app.Record) []byte { <-time.After(10 * time.Millisecond); return nil })
		if err != nil {
			t.Fatal(err)
		}
		for range 200 {
			r.Own().Submit(t.Context(), ownclient.Request{}, func(ownclient.Result, error) {})
		}
		time.AfterFunc(time.Millisecond, r.stop)
		if err := r.Close(); !errors.Is(err, node.ErrClosed) {
			t.Errorf("Close: %v, want ErrClosed", err)
		}
	})
}
