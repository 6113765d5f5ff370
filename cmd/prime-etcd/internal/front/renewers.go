package front

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
)

// renewalPause is how long a connection must have had no answer and no new stream for its renewals to wait for others.
// A client that sends the next renewal only after an answer would otherwise wait once for each of its leases.
const renewalPause = 4 * verified.RenewalSpacing

// renewers are the connections with open LeaseKeepAlive streams, so the limit of calls bounds them. Connections without
// an address of their own count as one, which only makes their renewals wait less often.
type renewers struct {
	mu        sync.Mutex
	byAddress map[string]*renewer
}

type renewer struct {
	all     *renewers
	address string
	streams int
	active  time.Time // of the last answer or new stream
}

// open adds a stream to its connection. The caller must call close.
func (all *renewers) open(ctx context.Context) *renewer {
	var address string
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		address = p.Addr.String()
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.byAddress == nil {
		all.byAddress = map[string]*renewer{}
	}
	r := all.byAddress[address]
	if r == nil {
		r = &renewer{all: all, address: address}
		all.byAddress[address] = r
	}
	r.streams, r.active = r.streams+1, time.Now()
	return r
}

func (r *renewer) close() {
	r.all.mu.Lock()
	defer r.all.mu.Unlock()
	r.streams--
	if r.streams == 0 {
		delete(r.all.byAddress, r.address)
	}
}

// answer must be called before an answer is sent, because the next request may arrive on another stream.
func (r *renewer) answer() {
	r.all.mu.Lock()
	defer r.all.mu.Unlock()
	r.active = time.Now()
}

func (r *renewer) paused() bool {
	r.all.mu.Lock()
	defer r.all.mu.Unlock()
	return time.Since(r.active) >= renewalPause
}
