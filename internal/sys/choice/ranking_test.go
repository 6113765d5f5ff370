package choice

import (
	"math/rand/v2"
	"testing"
	"time"
)

const ms = time.Millisecond

func anyReplica(int) bool { return true }

// latency is how long a replica takes for the request with a number.
type latency func(replica, request int) time.Duration

// play sends one request after another to four replicas. It returns the mean latency, and how many each got first.
func play(policy Policy, requests int, takes latency) (mean time.Duration, share [4]int) {
	r, now := NewRanking(4, policy), time.Duration(0)
	for n := range requests {
		a := r.Current(now, anyReplica)
		other := (a.Replica + 1) % 4
		if trial, ok := r.Trial(now, anyReplica); ok {
			a, other = trial, a.Replica
		}
		share[a.Replica]++
		if took := takes(a.Replica, n); took <= r.Delay() {
			now += took
			r.Done(a, now)
		} else {
			now += min(took, r.Delay()+takes(other, n))
			r.Missed(a, other, now)
		}
	}
	return now / time.Duration(requests), share
}

// jitter makes each request take up to twice as long.
func jitter(takes latency) latency {
	random := rand.New(rand.NewPCG(1, 1))
	return func(replica, request int) time.Duration {
		took := takes(replica, request)
		return took + time.Duration(random.Int64N(int64(took)))
	}
}

// onlyOne lets all replicas but one take 6 ms.
func onlyOne(odd int, takes func(request int) time.Duration) latency {
	return func(replica, request int) time.Duration {
		if replica == odd {
			return takes(request)
		}
		return 6 * ms
	}
}

func TestFaultyReplicaKeepsNoCaller(t *testing.T) {
	for name, fault := range map[string]func(int) time.Duration{
		"silent":         func(int) time.Duration { return time.Hour },
		"barely on time": func(int) time.Duration { return minDelay / 2 },
		"fast at first":  func(n int) time.Duration { return []time.Duration{5 * ms, 24 * ms}[min(n/500, 1)] },
		"ever slower":    func(n int) time.Duration { return 5*ms + time.Duration(n)*ms/50 },
		"often slow":     func(n int) time.Duration { return []time.Duration{24 * ms, 5 * ms}[n%2] },
		"often silent":   func(n int) time.Duration { return []time.Duration{time.Hour, 5 * ms}[min(n%20, 1)] },
	} {
		for _, policy := range []Policy{PreferHome, Fastest} {
			for odd := range 4 {
				if mean, _ := play(policy, 10_000, jitter(onlyOne(odd, fault))); mean > 9600*time.Microsecond {
					t.Errorf("policy %d, replica %d is %s: requests take %v, and could take 9 ms", policy, odd, name, mean)
				}
			}
		}
	}
}

// Between sites, a caller that moves doubles the load of another replica, so a small gain does not move it.
func TestDistantCallerMovesOnlyForALargeGain(t *testing.T) {
	for _, x := range []struct {
		roundTrip, home time.Duration
		want            int
	}{{20 * ms, 150 * ms, 0}, {20 * ms, 170 * ms, 1}, {ms, 150 * ms, 1}} {
		r, now := NewRanking(2, PreferHome), time.Duration(0)
		r.SetRoundTrip(x.roundTrip)
		for range 100 {
			a := r.Current(now, anyReplica)
			if trial, ok := r.Trial(now, anyReplica); ok {
				a = trial
			}
			now += []time.Duration{x.home, 60 * ms}[a.Replica]
			r.Done(a, now)
		}
		if got := r.Current(now, anyReplica).Replica; got != x.want {
			t.Errorf("%+v: the caller uses replica %d", x, got)
		}
	}
}

func TestPolicies(t *testing.T) {
	leader := onlyOne(2, func(int) time.Duration { return 5 * ms })
	if _, share := play(PreferHome, 10_000, leader); share[0] < 9900 {
		t.Errorf("home is almost as fast as the leader, and the requests went to %v", share)
	}
	if _, share := play(Fastest, 10_000, jitter(leader)); share[2] < 9000 {
		t.Errorf("replica 2 is the fastest, and the requests went to %v", share)
	}
}

func TestHomeReturns(t *testing.T) {
	recovers := onlyOne(0, func(n int) time.Duration { return []time.Duration{time.Hour, 7 * ms}[min(n/10, 1)] })
	if _, share := play(PreferHome, 1000, recovers); share[0] < 930 {
		t.Errorf("the requests went to %v", share)
	}
	r := NewRanking(4, PreferHome)
	for _, want := range []int{0, 1} { // the second time, it needs a trial
		r.Current(0, func(i int) bool { return i != 0 })
		if got := r.Current(ms, anyReplica).Replica; got != want {
			t.Errorf("after home has reconnected, replica %d is current, want %d", got, want)
		}
	}
}

// TestDelayFollowsLatency checks that requests stop being late when all replicas have become slow.
func TestDelayFollowsLatency(t *testing.T) {
	r := NewRanking(4, PreferHome)
	r.Done(r.Current(0, anyReplica), ms)
	fast := r.Delay()
	if r.Missed(r.Current(ms, anyReplica), 1, 201*ms); fast != minDelay || r.Delay() != 800*ms {
		t.Errorf("the delay is %v after 1 ms, and %v after 200 ms", fast, r.Delay())
	}
}
