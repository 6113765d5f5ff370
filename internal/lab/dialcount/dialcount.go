// Package dialcount counts the connections that some parties of a test open, in a process that also runs the replicas
// and the operator.
package dialcount

import (
	"context"
	"net"
	"runtime/pprof"
	"sync"
	"unsafe"

	"github.com/primebft/prime/internal/sys/vnet"
)

// Network counts the successful dials of goroutines that descend from a call of Run. Install it with vnet.Use.
type Network struct {
	vnet.Network

	mu     sync.Mutex
	labels map[unsafe.Pointer]bool
	opened map[string]int
}

// New wraps a network.
func New(n vnet.Network) *Network {
	return &Network{Network: n, labels: map[unsafe.Pointer]bool{}, opened: map[string]int{}}
}

// Label returns the profiler label of the goroutine, which it has inherited from its creator. That identifies the party
// that dials, although the connection has no source address.
//
//go:linkname Label runtime/pprof.runtime_getProfLabel
func Label() unsafe.Pointer

// Run calls start, which starts or uses the parties whose connections are counted.
func (n *Network) Run(start func()) {
	pprof.Do(context.Background(), pprof.Labels("dials", "counted"), func(context.Context) {
		n.mu.Lock()
		n.labels[Label()] = true
		n.mu.Unlock()
		start()
	})
}

// Dial implements vnet.Network.
func (n *Network) Dial(ctx context.Context, from net.Addr, network, address string) (vnet.Stream, error) {
	s, err := n.Network.Dial(ctx, from, network, address)
	n.mu.Lock()
	defer n.mu.Unlock()
	if err == nil && n.labels[Label()] {
		n.opened[address]++
	}
	return s, err
}

// Take returns the number of connections to each address since its previous call.
func (n *Network) Take() map[string]int {
	n.mu.Lock()
	defer n.mu.Unlock()
	opened := n.opened
	n.opened = map[string]int{}
	return opened
}
