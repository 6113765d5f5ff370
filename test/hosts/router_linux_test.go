package hosts

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

const tunFile = "/dev/net/tun"

// router is the only way between two sites. Its kernel gives all packets that come in to a program of the test,
// and sends on what it gets back.
type router struct {
	host   *host
	tun    *os.File
	clock  *clock.Real
	rouse  chan struct{}
	random *rand.Rand // of the goroutine that reads

	mu      sync.Mutex
	conduct conduct
	port    *wan.Port[[]byte]
	done    sent
}

// conduct is what a router does to packets.
type conduct struct {
	link   wan.Link
	change float64 // share of packets of which it changes bytes, but not the checksum
	repeat float64 // share of packets after which it sends an old one again
	reset  float64 // share of TCP segments upon which it ends the connection, in the name of both ends
}

// sent is what a router has forged.
type sent struct{ changed, repeated, resets int }

// The ends of a router, as its wan.Port has them. The last is the router itself.
const (
	first = iota + 1
	second
	itself
)

// newRouter connects two sites, each of which has its own address for it.
func newRouter(t *testing.T, name string, sites, addresses [2]string) *router {
	t.Helper()
	r := &router{host: newHost(t, name), clock: clock.NewReal(), rouse: make(chan struct{}, 1),
		random: rand.New(rand.NewPCG(1, 2))}
	for i := range sites {
		r.host.plug(t, sites[i], addresses[i])
	}
	if err := r.host.in(r.open); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	t.Cleanup(func() { _ = r.tun.Close() })
	r.host.ip(t, "link set dev tun txqueuelen 10000 up", "route add default dev tun table 100",
		"rule add iif "+sites[0]+" table 100", "rule add iif "+sites[1]+" table 100")
	var err error
	r.port, err = wan.NewPort(wan.Profile{}, itself, itself, 1, r.clock.Now(), r.deliver)
	if err != nil {
		t.Fatal(err)
	}
	stop := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() { r.read(addresses[1]) })
	running.Go(func() { r.forward(stop) })
	t.Cleanup(func() {
		_ = r.tun.Close()
		close(stop)
		running.Wait()
	})
	return r
}

// open makes the device by which the kernel and the program give each other packets, and has the kernel
// forward.
func (r *router) open() error {
	fd, err := unix.Open(tunFile, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	device, err := unix.NewIfreq("tun")
	if err == nil {
		device.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, device)
	}
	r.tun = os.NewFile(uintptr(fd), "tun") // not earlier: one without a device is never ready to be read
	if err != nil {
		return err
	}
	// Packets of both sites come from the device: to the kernel that looks as if their senders were not where
	// they are.
	settings := map[string]string{"ip_forward": "1", "conf/all/rp_filter": "0", "conf/tun/rp_filter": "0"}
	for file, value := range settings {
		if err := os.WriteFile(filepath.Join("/proc/sys/net/ipv4", file), []byte(value), 0); err != nil {
			return err
		}
	}
	return nil
}

// become changes what the router does to packets that come from now on.
func (r *router) become(t *testing.T, c conduct) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.conduct = c
	for _, end := range []int{first, second} {
		if err := r.port.Set(end, c.link); err != nil {
			t.Fatal(err)
		}
	}
}

// forged is what the router has forged so far.
func (r *router) forged() sent {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.done
}

// read takes packets from the kernel. Those for the network of address go to the second end.
func (r *router) read(address string) {
	far := network(address)
	var old [64]packet
	buffer := make([]byte, 1<<16)
	for count := 0; ; count++ {
		size, err := r.tun.Read(buffer)
		if err != nil {
			return
		}
		p := packet(append([]byte(nil), buffer[:size]...))
		if !p.valid() {
			continue // IPv6 looks for neighbours
		}
		r.mu.Lock()
		for _, p := range r.forge(p, old[r.random.IntN(len(old))]) {
			end := first
			if network(p.destination()) == far {
				end = second
			}
			r.port.Offer(r.clock.Now(), end, wire.Bounded, len(p), p)
		}
		r.mu.Unlock()
		old[count%len(old)] = p
		select {
		case r.rouse <- struct{}{}:
		default:
		}
	}
}

// forge is what the router sends on in place of a packet. Old is one that it has seen before, if it is not nil.
// The caller holds mu.
func (r *router) forge(p, old packet) (all []packet) {
	c := &r.conduct
	if r.random.Float64() < c.reset {
		all = p.resets()
		r.done.resets += len(all)
	}
	if r.random.Float64() < c.change && p.change() {
		r.done.changed++
	}
	all = append(all, p)
	if old != nil && r.random.Float64() < c.repeat {
		all = append(all, old)
		r.done.repeated++
	}
	return all
}

// deliver gives a packet back to the kernel, which sends it on.
func (r *router) deliver(_ clock.Instant, _ int, p []byte) { _, _ = r.tun.Write(p) }

// forward sends on what is due.
func (r *router) forward(stop <-chan struct{}) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		r.mu.Lock()
		r.port.Advance(r.clock.Now())
		wait := time.Hour
		if next := r.port.Next(); next != clock.Never {
			wait = max(0, next.Sub(r.clock.Now()))
		}
		r.mu.Unlock()
		timer.Reset(wait)
		select {
		case <-timer.C:
		case <-r.rouse:
		case <-stop:
			return
		}
	}
}
