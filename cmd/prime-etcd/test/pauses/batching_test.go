package pauses

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/lab/intercept"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/server/node"
)

const loadKey = "load of the test"

// betweenSites runs a test in virtual time, on a cluster with the newest protocol and store versions.
func betweenSites(t *testing.T, roundTrip time.Duration, test func(*site), options ...prime.Option) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	synctest.Test(t, func(t *testing.T) {
		<-time.After(30 * 365 * 24 * time.Hour) // virtual time starts in 2000, which replicas take for a wrong clock
		s := newSiteWith(t, roundTrip, options...)
		upgrade(s)
		s.awaitReplicas()
		s.putLoad(1, 0, time.Second+10*roundTrip)
		test(s)
	})
}

// putLoad returns the sorted latencies of callers that pause for a random time, up to maxPause, before each put.
func (s *site) putLoad(callers int, maxPause, duration time.Duration) []time.Duration {
	var running sync.WaitGroup
	each, end := make([][]time.Duration, callers), time.Now().Add(duration)
	for i := range each {
		running.Go(func() {
			for random := rand.New(rand.NewPCG(1, uint64(i))); time.Now().Before(end); {
				<-time.After(time.Duration(random.Float64() * float64(maxPause)))
				sent, put := time.Now(), &pb.PutRequest{Key: []byte(loadKey)}
				_, err := s.fronts[0].store.Do(s.ctx, &pb.InternalRaftRequest{Header: &pb.RequestHeader{}, Put: put})
				if err != nil {
					s.t.Error(err)
					return
				}
				each[i] = append(each[i], time.Since(sent))
			}
		})
	}
	running.Wait()
	return slices.Sorted(slices.Values(slices.Concat(each...)))
}

// Larger batches must not cost latency where the network is the bottleneck.
func TestMedianPutBetweenSites(t *testing.T) {
	loads := []struct {
		callers int
		pause   float64 // in round trips
	}{{1, 0}, {2, 1}, {8, 0.1}, {8, 10}, {100, 0.1}, {100, 20}}
	for _, c := range []struct {
		roundTrip time.Duration
		release6  []float64 // this test's medians in that release, in milliseconds
	}{
		{10 * time.Millisecond, []float64{60, 55.1, 119.2, 82, 119.5, 94.5}},
		{100 * time.Millisecond, []float64{300, 250, 391.2, 309.9, 390.4, 311.5}},
	} {
		t.Run(fmt.Sprint(c.roundTrip), func(t *testing.T) {
			betweenSites(t, c.roundTrip, func(s *site) {
				for i, load := range loads {
					all := s.putLoad(load.callers, time.Duration(load.pause*float64(c.roundTrip)), 100*c.roundTrip)
					median, report := all[len(all)/2].Seconds()*1000, s.t.Logf
					if median > 1.1*c.release6[i] {
						report = s.t.Errorf
					}
					report("%+v: median %.1f ms, release 6 %.1f ms", load, median, c.release6[i])
				}
			})
		})
	}
}

// withholder is the core of a replica. Once faulty is 0, the next replica that is given a put becomes the faulty one,
// and introduces no more updates.
type withholder struct {
	core.Machine
	self   int32
	faulty *atomic.Int32
}

func (w withholder) Step(now clock.Instant, in core.Input, out *effect.Output) {
	if len(in.Submit) > 0 && bytes.Contains(in.Submit[0].Payload, []byte(loadKey)) {
		w.faulty.CompareAndSwap(0, w.self)
	}
	if w.faulty.Load() == w.self {
		in.Submit = nil
	}
	w.Machine.Step(now, in, out)
}

// Release 6 keeps all of these leases. The first has the shortest TTL that the store grants.
func TestWithholdingHomeExpiresNoLease(t *testing.T) {
	var faulty atomic.Int32
	faulty.Store(-1)
	withhold := intercept.Core(func(c node.WrapContext, m core.Machine) core.Machine {
		return withholder{m, int32(c.Self), &faulty}
	})
	betweenSites(t, 100*time.Millisecond, func(s *site) {
		ctx, cancel := context.WithCancel(s.ctx)
		defer cancel()
		etcd := s.client(s.fronts[0])
		var leases []*clientv3.LeaseGrantResponse
		for _, ttl := range []int64{1, 3, 5, 10} {
			lease, err := etcd.Grant(ctx, ttl)
			s.check(err)
			_, err = etcd.KeepAlive(ctx, lease.ID)
			s.check(err)
			leases = append(leases, lease)
		}
		time.AfterFunc(2*time.Second, func() { faulty.Store(0) })
		all := s.putLoad(20, 10*time.Millisecond, 15*time.Second)
		if faulty.Load() <= 0 {
			s.t.Fatal("no replica has withheld a put")
		}
		s.t.Logf("r%d withheld: median put %v, slowest %v", faulty.Load(), all[len(all)/2], all[len(all)-1])
		for _, lease := range leases {
			left, err := etcd.TimeToLive(ctx, lease.ID)
			s.check(err)
			if left.TTL < 0 {
				s.t.Errorf("the lease of %d s has expired", lease.TTL)
			}
		}
	}, withhold)
}
