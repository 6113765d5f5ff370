package choice

import (
	"math/rand/v2"
	"slices"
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

// homeModel describes a home replica, and the cluster around it.
type homeModel struct {
	delay  time.Duration // that the home adds
	from   int           // the first round with that delay
	reacts bool          // it releases its requests when it sees a trial
	hides  bool          // it adds no delay while a trial has points
	pause  time.Duration // of the whole cluster, in every 100th round
}

// roundsAtHome returns for how many rounds, at most 2,000, a client with 100 outstanding requests stays at home. A round
// takes the cluster 4 to 16 ms.
func roundsAtHome(seed uint64, m homeModel) (rounds int) {
	r, now, random := NewRanking(4, PreferHome), time.Second, rand.New(rand.NewPCG(seed, 1))
	for ; rounds < 2000 && r.Current(now, anyReplica).Replica == 0; rounds++ {
		cluster := 4*ms + time.Duration(random.Int64N(int64(12*ms)))
		if rounds%100 == 99 {
			cluster += m.pause
		}
		a, home, copied := r.Current(now, anyReplica), cluster+m.delay, r.Usual()/4+cluster
		if rounds < m.from || m.hides && slices.ContainsFunc(r.replicas, func(x record) bool { return x.score > 0 }) {
			home = cluster
		}
		for range 100 {
			if trial, ok := r.Trial(now, anyReplica); ok {
				if r.Done(trial, now+min(home, copied)); m.reacts {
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
		for _, m := range []homeModel{{}, {pause: 30 * ms}} {
			if rounds := roundsAtHome(seed, m); rounds < 2000 {
				t.Errorf("seed %d, %+v: left a healthy home after %d rounds", seed, m, rounds)
			}
		}
		for _, m := range []homeModel{{delay: 20 * ms}, {delay: 20 * ms, reacts: true}, {delay: 30 * ms, hides: true},
			{delay: 30 * ms, hides: true, from: 200}} {
			limit := 100
			if m.hides {
				limit += sustainedRounds // the average must rise first
			}
			if rounds := roundsAtHome(seed, m) - m.from; rounds > limit {
				t.Errorf("seed %d, %+v: stayed at a slow home for %d rounds", seed, m, rounds)
			}
		}
	}
}

func TestBusyAboveEightRequests(t *testing.T) {
	for _, before := range []int{1, 100} {
		for requests, want := range map[int]int{8: clearWin, 9: 1} {
			r, now := NewRanking(4, PreferHome), time.Second
			for _, count := range append([]int{before}, slices.Repeat([]int{requests}, 40)...) {
				a := r.Current(now, anyReplica)
				now += 10 * ms
				for range count {
					r.Done(a, now)
				}
			}
			if r.Done(Attempt{1, true, now}, now+7*ms); r.replicas[1].score != want {
				t.Errorf("%d requests after %d: a win scores %d, want %d", requests, before, r.replicas[1].score, want)
			}
		}
	}
}
