package main

import (
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/lab/bench/stall"
	"github.com/primebft/prime/internal/lab/regions"
)

// network is an emulated wide-area network with one replica at each site. The zero value means loopback.
type network struct {
	Sites int
	Mbit  int           // per second out of each site, including IP headers
	Delay time.Duration // one way, unless Regions is set
	// Regions names the places of the sites in package regions; empty: all delays are equal.
	Regions string
}

// delay returns the one-way delay between two sites.
func (n network) delay(from, to int) time.Duration {
	if n.Regions == "" {
		return n.Delay
	}
	return regions.Delay(n.Regions, from, to)
}

func (n network) emulated() bool { return n.Sites > 0 }

func (n network) String() string {
	if n.Regions != "" {
		return fmt.Sprintf("n = %d, %d Mbit/s, %s", n.Sites, n.Mbit, n.Regions)
	}
	return fmt.Sprintf("n = %d, %d Mbit/s, %d ms", n.Sites, n.Mbit, n.Delay.Milliseconds())
}

// addresses returns the value of setup.Addresses.
func (n network) addresses(onLoopback int) (list []string, err error) {
	if !n.emulated() {
		return freeAddresses(2 * onLoopback)
	}
	for id := 1; id <= n.Sites; id++ {
		list = append(list, siteAddress(id)+":7100", siteAddress(id)+":7101")
	}
	return list, nil
}

// siteAddress is valid only inside the sites' namespaces.
func siteAddress(id int) string { return fmt.Sprint("192.0.2.", id) }

const (
	mtu        = 1500
	queueLimit = 100 * time.Millisecond // of the drop-tail queue before each uplink
	routerTick = time.Millisecond       // waking for each packet would take CPU time from the replicas
	lateAfter  = 10 * time.Millisecond
)

// traffic counts the packets of one uplink.
type traffic struct {
	bytes, delivered, dropped int
	late                      int // delivered more than lateAfter after they were due
}

// uplink limits and delays the packets of one site. Its times are on the clock of package stall.
type uplink struct {
	network
	traffic
	site     int
	idle     int64    // when the queue will be empty
	inFlight []packet // in the order of their arrival
}

type packet struct {
	due  int64
	to   int
	data []byte
}

// send queues a copy of an IPv4 packet for a site, unless the queue is full. It ignores all other packets.
func (u *uplink) send(now int64, data []byte) {
	const header = 20 // ends with the destination address
	if len(data) < header || data[0]>>4 != 4 || data[header-1] == 0 || int(data[header-1]) > u.Sites {
		return
	}
	if u.idle-now >= int64(queueLimit) {
		u.dropped++
		return
	}
	u.idle = max(u.idle, now) + int64(len(data)*8000/u.Mbit)
	to, at := int(data[header-1]), len(u.inFlight)
	p := packet{u.idle + int64(u.delay(u.site, to)), to, slices.Clone(data)}
	for at > 0 && u.inFlight[at-1].due > p.due {
		at--
	}
	u.inFlight = slices.Insert(u.inFlight, at, p)
}

// arrivals removes and returns the packets that are due.
func (u *uplink) arrivals(now int64) (due []packet) {
	count := 0
	for ; count < len(u.inFlight) && u.inFlight[count].due <= now; count++ {
		u.bytes += len(u.inFlight[count].data)
		if now-u.inFlight[count].due > int64(lateAfter) {
			u.late++
		}
	}
	u.delivered += count
	due, u.inFlight = u.inFlight[:count], u.inFlight[count:]
	return due
}

// router forwards IP packets between sites, so TCP and UDP get the same rate, delay and drops.
type router struct {
	sites   []*site
	stop    chan struct{}
	running sync.WaitGroup

	mu      sync.Mutex
	uplinks []uplink
}

// newRouter creates the sites of a network, with the given TCP congestion control.
func newRouter(n network, congestion string) (*router, error) {
	r := &router{stop: make(chan struct{})}
	for id := 1; id <= n.Sites; id++ {
		s, err := newSite(id, congestion)
		if err != nil {
			r.close()
			return nil, err
		}
		r.sites, r.uplinks = append(r.sites, s), append(r.uplinks, uplink{network: n, site: id})
	}
	r.running.Go(r.run)
	return r, nil
}

func (r *router) run() {
	clock, ticks, buffer := stall.NewClock(), time.Tick(routerTick), make([]byte, mtu)
	for {
		select {
		case <-r.stop:
			return
		case <-ticks:
			r.forward(clock, buffer)
		}
	}
}

func (r *router) forward(clock stall.Clock, buffer []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, s := range r.sites {
		for size, err := syscall.Read(s.tun, buffer); err == nil; size, err = syscall.Read(s.tun, buffer) {
			r.uplinks[i].send(clock.Now(), buffer[:size])
		}
		for _, p := range r.uplinks[i].arrivals(clock.Now()) {
			_, _ = syscall.Write(r.sites[p.to-1].tun, p.data) // a failure is a lost packet
		}
	}
}

// takeTraffic returns the counters of each uplink, and resets them.
func (r *router) takeTraffic() (all []traffic) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.uplinks {
		all = append(all, r.uplinks[i].traffic)
		r.uplinks[i].traffic = traffic{}
	}
	return all
}

func (r *router) close() {
	close(r.stop)
	r.running.Wait()
	for _, s := range r.sites {
		s.close()
	}
}
