package admin

import (
	"maps"
	"net"
	"net/http"
	"net/netip"
	"sync"

	"golang.org/x/time/rate"

	"github.com/primebft/prime/internal/sys/preauth"
)

// How often a Server answers; more get 429.
const (
	mostRate  = 50  // requests a second of one address
	mostWork  = 50  // metrics and pages a second, of all addresses together: each costs milliseconds
	mostPaces = 256 // addresses whose requests are counted
)

// turns refuses requests that come too often. Each address has a measure of its own, so that none uses up that of
// another; and whether the replica works is said however often others ask for more than that.
type turns struct {
	work *rate.Limiter

	mu    sync.Mutex
	paces map[netip.Prefix]*rate.Limiter
}

func newTurns() *turns {
	return &turns{work: rate.NewLimiter(mostWork, mostWork), paces: map[netip.Prefix]*rate.Limiter{}}
}

// limit is a handler for what is not too much.
func (t *turns) limit(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cheap := r.URL.Path == "/healthz" || r.URL.Path == "/readyz"
		if !t.of(r.RemoteAddr).Allow() || !cheap && !t.work.Allow() {
			http.Error(w, "too many requests: reduce the request rate", http.StatusTooManyRequests)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// of is the measure of whoever asks.
func (t *turns) of(remote string) *rate.Limiter {
	address, _ := netip.ParseAddrPort(remote) // the zero one is as good as any
	from := preauth.Origin(net.TCPAddrFromAddrPort(address))
	t.mu.Lock()
	defer t.mu.Unlock()
	pace := t.paces[from]
	if pace == nil {
		if len(t.paces) >= mostPaces {
			t.forget()
		}
		pace = rate.NewLimiter(mostRate, mostRate)
		t.paces[from] = pace
	}
	return pace
}

// forget makes room: whoever has not asked for a second loses nothing, and if there is nobody like that, somebody gets
// a new measure.
func (t *turns) forget() {
	maps.DeleteFunc(t.paces, func(_ netip.Prefix, pace *rate.Limiter) bool { return pace.Tokens() >= mostRate })
	for from := range t.paces {
		if len(t.paces) < mostPaces {
			return
		}
		delete(t.paces, from)
	}
}
