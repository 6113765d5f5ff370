package choice

import (
	"math/rand/v2"
	"testing"
	"time"
)

// TestTrialsOfBursts follows the Go client: the home gets every update, and a replica on trial gets a copy after a
// quarter of the usual latency.
func TestTrialsOfBursts(t *testing.T) {
	type burst [4]time.Duration // latencies in milliseconds
	usable := func(int) bool { return true }
	for name, x := range map[string]struct {
		home, other burst
		stays       bool
	}{
		"equal replicas":                {burst{50, 80, 80, 80}, burst{50, 80, 80, 80}, true},
		"twice the latency":             {burst{70, 110, 110, 110}, burst{50, 50, 50, 50}, false},
		"the first ends before a trial": {burst{50, 400, 400, 400}, burst{50, 50, 50, 50}, false},
	} {
		r, stays := NewRanking(4, PreferHome), true
		for now := time.Second; now < 5*time.Minute && stays; now += time.Second {
			var attempts [len(x.home)]Attempt
			for i := range attempts {
				attempts[i] = r.Current(now, usable)
				if trial, ok := r.Trial(now, usable); ok {
					attempts[i] = trial
				}
			}
			headStart := r.Usual() / 4
			for i, a := range attempts {
				if took := x.home[i] * time.Millisecond; !a.Trial {
					r.Done(a, now+took)
				} else if took > headStart {
					r.Done(a, now+min(took, headStart+x.other[i]*time.Millisecond))
				}
			}
			stays = r.Current(now, usable).Replica == 0
		}
		if stays != x.stays {
			t.Errorf("%s: staying at home is %v, want %v", name, stays, x.stays)
		}
	}
}

// roundsAtHome returns for how many rounds, at most 2,000, a client with 100 outstanding requests stays at home. A round
// takes the cluster 4 to 16 ms, and home adds a delay. A home that reacts to a trial releases its requests at once.
func roundsAtHome(seed uint64, delay time.Duration, reacts bool) (rounds int) {
	r, now, random := NewRanking(4, PreferHome), time.Second, rand.New(rand.NewPCG(seed, 1))
	for ; rounds < 2000 && r.Current(now, anyReplica).Replica == 0; rounds++ {
		cluster := 4*ms + time.Duration(random.Int64N(int64(12*ms)))
		a, home, copied := r.Current(now, anyReplica), cluster+delay, r.Usual()/4+cluster
		for range 100 {
			if trial, ok := r.Trial(now, anyReplica); ok {
				if r.Done(trial, now+min(home, copied)); reacts {
					home = min(home, copied+cluster)
				}
			}
		}
		now += home
		for range 100 {
			r.Done(a, now)
		}
	}
	return rounds
}

func TestBusyCallerLeavesOnlyASlowHome(t *testing.T) {
	for seed := range uint64(20) {
		if rounds := roundsAtHome(seed, 0, false); rounds < 2000 {
			t.Errorf("seed %d: left a healthy home after %d rounds", seed, rounds)
		}
		for _, reacts := range []bool{false, true} {
			if rounds := roundsAtHome(seed, 20*ms, reacts); rounds > 100 {
				t.Errorf("seed %d, reacts %v: stayed at a slow home for %d rounds", seed, reacts, rounds)
			}
		}
	}
}
