package proxy

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/config"
)

// Behind a load balancer, the tickets of one proxy are used at all others, so all of them watch one block of numbers.
//
//make:test-slow
func TestBalancedTicketsNeedNoRetries(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, config.NewestRules, func(t *testing.T, f *fixture) {
		var proxies [64]*caller // the limit in the manual
		for i := range proxies {
			proxies[i] = f.start()
		}
		var callers sync.WaitGroup
		var late atomic.Int32
		for i := range 4 * len(proxies) {
			callers.Go(func() {
				ticket, began := proxies[0].ok("POST /v1/tickets", "add"), time.Now()
				proxies[i%len(proxies)].ok("PUT /v1/updates/"+ticket, "add")
				if time.Since(began) > time.Second {
					late.Add(1)
				}
			})
		}
		callers.Wait()
		if late.Load() > 0 {
			t.Errorf("%d updates took more than a second in a healthy cluster", late.Load())
		}
	})
}
