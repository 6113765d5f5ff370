package admin

import (
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// queuedImport gives a replica 15 s of work for its application at once. It returns the status from while updates wait
// for admission, and from when the replica is idle again.
func queuedImport(t *testing.T) (during, after prime.Status) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		slow := func(app.Record) []byte {
			<-time.After(50 * time.Millisecond)
			return nil
		}
		r := primetest.New(t, func(int, string) (app.Func, error) { return slow, nil },
			primetest.WithReplicasSubmit()).Replica(1)
		var calls sync.WaitGroup
		for range 300 {
			calls.Go(func() {
				if _, err := r.Submit(t.Context(), nil); err != nil {
					t.Error(err)
				}
			})
		}
		vtime.Elapse(8 * time.Second)
		during = r.Status()
		calls.Wait()
		vtime.Elapse(5 * time.Second)
		after = r.Status()
	})
	return during, after
}

// repeated returns a histogram in which each duration has occurred count times.
func repeated(times []node.Bucket, nanos int64, count int) (all []node.Bucket, total int64) {
	for _, b := range times {
		all = append(all, node.Bucket{Below: b.Below, Count: b.Count * uint64(count)})
	}
	return all, nanos * int64(count)
}

// TestWaitForAdmissionFiresTheAlert shows Prometheus a real replica's measurements, repeated once a minute.
//
//make:test-slow
func TestWaitForAdmissionFiresTheAlert(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	during, after := queuedImport(t)
	u := after.Updates
	if *u.MeanMS > *u.BoundMS || *u.Calls.MeanMS < 2**u.BoundMS {
		t.Fatalf("%.0f ms without admission and %.0f ms with it; want only the latter above the bound of %.0f ms",
			*u.MeanMS, *u.Calls.MeanMS, *u.BoundMS)
	}
	tool, healthy := promtool(t), readyStatus(t)
	healthy.Updates.BoundMS, healthy.Troubles = u.BoundMS, nil // warnings depend on the machine
	rules, err := filepath.Abs(filepath.Join(monitoring, "alerts.yml"))
	if err != nil {
		t.Fatal(err)
	}
	slow := []string{"PrimeUpdatesSlow"}
	for _, a := range []ageing{
		{name: "without admission", age: func(minute int, s *prime.Status) {
			s.Updates.Times, s.Updates.Nanos = repeated(u.Times, u.Nanos, minute)
		}},
		{name: "executed after a wait", alerts: slow, age: func(minute int, s *prime.Status) {
			s.Updates.Calls.Times, s.Updates.Calls.Nanos = repeated(u.Calls.Times, u.Calls.Nanos, minute)
		}},
		{name: "never admitted", alerts: slow, age: func(_ int, s *prime.Status) {
			s.Admission.WaitS = during.Admission.WaitS
		}},
	} {
		a.minutes = 15
		t.Run(a.name, func(t *testing.T) { firesExactly(t, tool, rules, a.series(t, healthy), a.minutes, a.alerts) })
	}
}
