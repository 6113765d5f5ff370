package replica

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestEachChangeIsTriedOnce: whoever asks again for a vote costs nobody another trial, and what is remembered of trials
// is bounded.
func TestEachChangeIsTriedOnce(t *testing.T) {
	t.Parallel()
	all := newTrials()
	count, cannot := 0, errors.New("it cannot")
	try := func() error {
		count++
		return cannot
	}
	for i := range 3 * mostTried {
		for range 3 {
			if err := all.of([32]byte{byte(i)}, try); !errors.Is(err, cannot) {
				t.Fatalf("change %d: %v", i, err)
			}
		}
		if len(all.built) > mostTried {
			t.Fatalf("%d verdicts are remembered", len(all.built))
		}
	}
	if count != 3*mostTried {
		t.Errorf("%d changes are tried %d times", 3*mostTried, count)
	}
}

// A Byzantine replica requests votes for one new key after another. Its trials take at most a tenth of the time,
// whether they succeed or fail, and another replica waits for one of them at most.
func TestTrialsOfOneReplicaAreLimited(t *testing.T) {
	const work, flood = 3 * time.Second, time.Hour
	for _, verdict := range []error{nil, errors.New("no space")} {
		synctest.Test(t, func(t *testing.T) {
			all := newTrials()
			counts := map[int]int{}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go all.run(ctx, func(_ context.Context, d *reconfig.Document) (time.Duration, error) {
				counts[d.Change.Renewal.Replica]++
				<-time.After(work)
				return 0, verdict
			})
			ask := func(replica int, wait time.Duration) error {
				d := &reconfig.Document{Change: reconfig.Change{Renewal: &reconfig.Renewal{Replica: replica}}}
				return all.await(d, wait, nil, func() error { return nil })
			}
			if err := ask(4, time.Second); !errors.Is(err, errTrying) {
				t.Errorf("during the trial: %v", err)
			}
			if err := ask(3, 2*work); !errors.Is(err, verdict) {
				t.Errorf("another replica gets %v, want %v", err, verdict)
			}
			for end := time.Now().Add(flood); time.Now().Before(end); <-time.After(time.Second) {
				_ = ask(4, time.Second)
			}
			synctest.Wait()
			if busy := time.Duration(counts[4]) * work; busy > flood/trialRest || busy < flood/trialRest/2 {
				t.Errorf("%d trials took %s of %s", counts[4], busy, flood)
			}
			<-time.After(work)
		})
	}
}

// A refusal outlasts its remedy, so it says for how long.
func TestOldRefusalNamesTheNextTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := newTrials()
		go all.run(t.Context(), func(context.Context, *reconfig.Document) (time.Duration, error) {
			<-time.After(15 * time.Second)
			return 0, errors.New("no space")
		})
		d := &reconfig.Document{Change: reconfig.Change{Renewal: &reconfig.Renewal{Replica: 4}}}
		for _, want := range []string{"no space", "no space (it repeats its trial in 3 min at most, or after a restart)"} {
			if err := all.await(d, time.Minute, nil, nil); err == nil || err.Error() != want {
				t.Errorf("got %v, want %s", err, want)
			}
		}
		<-time.After(110 * time.Second)
		const want = "no space (it repeats its trial in 41 s at most)"
		if err := all.await(d, time.Minute, nil, nil); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	})
}

func TestDescriptorsForALargerCluster(t *testing.T) {
	four := config.Cluster{Replicas: make([]config.Replica, 4)}
	seven := config.Cluster{Replicas: make([]config.Replica, 7)}
	if checkDescriptors(200, four, seven) == nil {
		t.Error("seven replicas are accepted with 200 descriptors")
	}
	if err := errors.Join(checkDescriptors(1024, four, seven), checkDescriptors(100, four, four)); err != nil {
		t.Error(err)
	}
}
