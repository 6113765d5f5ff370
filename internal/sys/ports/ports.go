// Package ports gives out ports on loopback to whoever runs replicas on one machine: the demo, the lab, benchmarks and
// tests.
//
// A replica that is stopped must find its port again. So all ports are below those that systems give to outgoing
// connections, and a process takes them from blocks that it holds until it ends. The port 1000 above each, where a
// replica serves operators, is in no block.
package ports

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"

	"github.com/primebft/prime/internal/sys/vnet"
)

const (
	lowest    = 12_000
	blockSize = 250 // the first port says who holds the block
	perRange  = 1000 / blockSize
	blocks    = 10 * perRange
	// mostBlocks is how many one process holds. Then it gives out its oldest ports again, if they are free.
	mostBlocks = 12
)

// holder is a process. It holds a block by a UDP socket on its first port, which the system closes when it ends.
type holder struct {
	mu     sync.Mutex
	claims []*net.UDPConn
	blocks []int // by age; ports come from the last
	used   int   // how many of these were given out
}

var process holder

// Reserve returns the first of count consecutive ports on which nobody listens now. No other process of Prime is given
// them while this one runs, unless there are so many that all blocks are held.
func Reserve(count int) (int, error) { return process.reserve(count) }

// Listen listens on a port that stays reserved when the listener is closed.
func Listen() (l net.Listener, err error) {
	for range blockSize {
		var port int
		if port, err = Reserve(1); err != nil {
			break
		}
		if l, err = listen(port); err == nil {
			break
		}
	}
	return l, err
}

func (h *holder) reserve(count int) (int, error) {
	if count >= blockSize {
		return 0, fmt.Errorf("%d consecutive ports are more than the %d that are reserved at once", count, blockSize-1)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for range blocks * blockSize {
		if len(h.blocks) == 0 || h.used+count >= blockSize {
			h.blocks, h.used = h.withNextBlock(), 0
		}
		base := first(h.blocks[len(h.blocks)-1]) + 1 + h.used
		h.used += count
		if free(base, count) {
			return base, nil
		}
	}
	return 0, fmt.Errorf("no %d consecutive ports from %d to %d are free on 127.0.0.1: stop other clusters that run "+
		"on this machine", count, lowest, first(blocks-1)+blockSize-1)
}

// withNextBlock is the holder's blocks with a new one at the end, or else its oldest. If all are held, it shares one.
func (h *holder) withNextBlock() []int {
	if len(h.blocks) == mostBlocks {
		return append(h.blocks[1:], h.blocks[0])
	}
	others := slices.DeleteFunc(rand.Perm(blocks), func(block int) bool { return slices.Contains(h.blocks, block) })
	for _, block := range others {
		if claim, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1), Port: first(block)}); err == nil {
			h.claims = append(h.claims, claim)
			return append(h.blocks, block)
		}
	}
	return append(h.blocks, others[0])
}

func first(block int) int { return lowest + block/perRange*2000 + block%perRange*blockSize }

func listen(port int) (net.Listener, error) {
	return vnet.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
}

func free(base, count int) bool {
	for port := base; port < base+count; port++ {
		l, err := listen(port)
		if err != nil {
			return false
		}
		_ = l.Close()
	}
	return true
}
