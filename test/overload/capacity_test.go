package overload_test

import (
	"testing"
	"time"
)

// faultFree is the paper's network without an attack, changed by settings in the form of -change. The gate runs only
// clusters of four replicas.
func faultFree(t *testing.T, settings string) scenario {
	plan := paperNetwork(4, "none")
	plan.duration = 5 * time.Second
	if err := plan.change(settings); err != nil {
		t.Fatal(err)
	}
	if testing.Short() || plan.n > 4 && !*everyCell {
		t.Skip("long test: make wide-area runs it")
	}
	return plan
}

// TestCapacity checks the throughput between sites with the settings of the install page.
//
//make:test-long
//make:test-virtual one-client
func TestCapacity(t *testing.T) {
	const longestP99 = 1500 * time.Millisecond
	for _, c := range []struct {
		name, settings string
		outstanding    int
		least          float64
	}{
		{"n4", "clients=8", 3000, 3100},
		{"n7", "n=7 clients=7", 2100, 2070},
		{"replies-on-uplink", "clients=8 replies=true", 3000, 2300},
		{"one-client", "clients=1", 1024, 1700},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := measureSteadyState(t, faultFree(t, c.settings), closedLoop(c.outstanding))
			if s.perSecond < c.least || s.p99 > longestP99 {
				t.Errorf("want at least %.0f/s, with a p99 of at most %v", c.least, longestP99)
			}
		})
	}
}

// TestLightLoad checks what 30 updates per second cost between sites.
//
//make:test-long
func TestLightLoad(t *testing.T) {
	for _, c := range []struct {
		name, settings string
		kbit           float64
		median         time.Duration
	}{
		{"n4", "clients=8 for=15s", 820, 375 * time.Millisecond},
		{"n7", "n=7 clients=7 for=15s", 1600, 375 * time.Millisecond},
		{"n13", "n=13 clients=13 unsigned=true", 3300, 500 * time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := measureSteadyState(t, faultFree(t, c.settings), openLoop(30))
			if s.kbit > c.kbit || s.median > c.median {
				t.Errorf("want at most %.0f kbit/s, and a median of at most %v", c.kbit, c.median)
			}
			if s.certificateKbit > s.kbit/100 {
				t.Error("certificates exceed 1% of the traffic, although nothing is lost")
			}
		})
	}
}

// TestSixteenReplicas checks that the messages of ordinals, which grow with n, do not cost a correct leader its view.
func TestSixteenReplicas(t *testing.T) {
	measureSteadyState(t, faultFree(t, "n=16 clients=16 unsigned=true for=2s"), openLoop(100))
}

// TestLargeUpdatesBehindRouters offers more than the uplinks carry, which must not overrun the routers.
//
//make:test-long
func TestLargeUpdatesBehindRouters(t *testing.T) {
	s := measureSteadyState(t, faultFree(t, "clients=4 unsigned=true for=8s"), func(c *sites, until time.Time) {
		c.heavy.payload = make([]byte, 16<<10)
		openLoop(100)(c, until)
	})
	if s.perSecond < 60 {
		t.Error("want at least 60/s")
	}
}
