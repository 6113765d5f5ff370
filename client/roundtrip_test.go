package client

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/proto/group"
)

const farRoundTrip = 300 * time.Millisecond

// distant is unconnected with default timers and 3f+1 replicas at one distance.
func distant(t *testing.T, f int, roundTrip time.Duration) *Client {
	c := unconnected(t, 1024, defaultRetry, func(cfg *Config) { cfg.F, cfg.defaultTimeout = f, true })
	for _, l := range c.links {
		l.measured(roundTrip)
	}
	c.router.Expect(3 * roundTrip) // as Dial does
	return c
}

// callTaking submits an update, and answers it after a latency.
func callTaking(t *testing.T, c *Client, latency time.Duration) *Pending {
	p := submitAll(t, c, 1)[0]
	elapse(c, latency)
	succeed(c, p)
	return p
}

func TestOnlyDefaultTimersFollowTheRoundTrip(t *testing.T) {
	t.Parallel()
	for roundTrip, factor := range map[time.Duration]time.Duration{
		time.Millisecond: 1, 109 * time.Millisecond: 1, farRoundTrip: 3, time.Hour: 10,
	} {
		for _, explicit := range []bool{false, true} {
			c := distant(t, 1, roundTrip)
			cfg := Config{Key: c.config().Key, Replicas: []Replica{{ID: 1, PublicKey: make([]byte, 32)}}}
			if explicit {
				cfg.Retry, cfg.Timeout, factor = 2*time.Second, 30*time.Second, 1
			}
			if err := cfg.fill(); err != nil {
				t.Fatal(err)
			}
			c.cfg.Store(&cfg)
			if c.retryInterval() != factor*2*time.Second || c.callTimeout() != factor*30*time.Second {
				t.Errorf("%v, explicit %v: retry %v, timeout %v", roundTrip, explicit, c.retryInterval(), c.callTimeout())
			}
		}
	}
}

func TestFaultyReplicasCannotInflateTheRoundTrip(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := distant(t, 2, farRoundTrip)
		slowPongs := func(l *link, count uint64, want time.Duration) {
			t.Helper()
			for i := range count {
				l.timePing(2 + i)
				<-time.After(time.Second)
				l.timePong(2 + i)
			}
			if c.RoundTrip() != want {
				t.Errorf("after %s, the round trip is %v, want %v", l.id, c.RoundTrip(), want)
			}
		}
		slowPongs(c.links[0], roundTripSamples, farRoundTrip)
		slowPongs(c.links[1], roundTripSamples, farRoundTrip)
		c.links[2].setBacklogged(true)
		slowPongs(c.links[2], roundTripSamples, farRoundTrip)
		slowPongs(c.links[3], roundTripSamples-1, farRoundTrip)
		slowPongs(c.links[3], 1, time.Second) // the route to a correct replica has become longer
	})
}

func TestSlowLeaderCausesNoCopies(t *testing.T) {
	t.Parallel()
	for roundTrip, slow := range map[time.Duration]time.Duration{
		20 * time.Millisecond: 700 * time.Millisecond, farRoundTrip: 3400 * time.Millisecond,
	} {
		synctest.Test(t, func(t *testing.T) {
			c := distant(t, 1, roundTrip)
			callTaking(t, c, roundTrip*5/2)
			for range 2 {
				if p := callTaking(t, c, slow); p.route.Asked() != group.Set(0).With(1) {
					t.Errorf("round trip %v: the update went to %v", roundTrip, p.route.Asked())
				}
			}
		})
	}
}

func TestDistantClientReturnsHomeSoonAfterAPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := distant(t, 2, farRoundTrip)
		callTaking(t, c, time.Second)
		callTaking(t, c, 9*time.Second)
		away := 0
		for ; away < 100 && c.router.Current(time.Now()) != 0; away++ {
			callTaking(t, c, time.Second)
		}
		if away == 0 || away > 5 {
			t.Errorf("the client was away for %d s, want 1 to 5", away)
		}
	})
}

// TestFaultyHomesCostOneRetryEach lets f replicas in a row stay silent, answer only Pings, claim to be busy and
// reconnect, at random times. The other half of the bound's term is for admission at the next replica.
func TestFaultyHomesCostOneRetryEach(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		synctest.Test(t, func(t *testing.T) {
			f, roundTrip := 1+int(seed%3), []time.Duration{time.Millisecond, farRoundTrip}[seed%2]
			c, random := distant(t, f, roundTrip), rand.New(rand.NewPCG(seed, 0))
			c.router.Expect(c.retryInterval() / time.Duration(1+random.IntN(8)))
			p, faulty := submitAll(t, c, 1)[0], group.Set(0)
			for _, l := range c.links[:f] {
				faulty = faulty.With(l.id)
			}
			limit := (bound.Caller(0, roundTrip, f) - bound.Caller(0, roundTrip, 0)) / 2
			if roundTrip != farRoundTrip {
				limit -= homeGrace
			}
			for p.route.Asked().Minus(faulty) == 0 {
				if time.Since(p.began) >= limit {
					t.Fatalf("seed %d: no correct replica has the update after %v", seed, limit)
				}
				switch l := c.links[random.IntN(f)]; random.IntN(12) {
				case 0:
					refuseAsOverloaded(c, p, l.id)
				case 1:
					l.probe.Heard()
				case 2, 3:
					c.linkDown(l)
					c.linkUp()
				}
				c.review(<-time.After(200 * time.Millisecond))
			}
		})
	}
}
