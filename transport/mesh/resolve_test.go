package mesh

import (
	"context"
	"crypto/ed25519"
	"net/netip"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"
)

// TestPeerAtNewAddress: packets from an unknown address have the peers' names resolved again, at a bounded rate, and a
// lookup that hangs delays no other. Time is virtual.
func TestPeerAtNewAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := &Mesh{gate: newGate([]int{1, 2}, 5), byKey: map[[ed25519.PublicKeySize]byte]int{{1}: 1, {2}: 2}}
		m.peers[1], m.peers[2] = &peer{Peer: Peer{Address: "hangs:1"}}, &peer{Peer: Peer{Address: "moves:1"}}
		m.ctx, m.cancel = context.WithCancel(t.Context())
		defer m.cancel()
		before, after := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
		var lookups atomic.Int32
		m.lookup = func(_ context.Context, _, host string) ([]netip.Addr, error) {
			switch {
			case host == "hangs":
				<-m.ctx.Done()
				return nil, nil
			case lookups.Add(1) == 1:
				return []netip.Addr{before}, nil
			}
			return []netip.Addr{after}, nil
		}
		m.watchAddresses()
		<-time.After(10 * time.Second)
		if !m.gate.knows(before) || lookups.Load() != 1 {
			t.Fatalf("%d lookups without a reason", lookups.Load())
		}
		m.receive(nil, netip.AddrPortFrom(after, 1), nil)
		synctest.Wait()
		if !m.gate.knows(after) || m.gate.knows(before) {
			t.Fatal("the gate does not have the peer's new address")
		}
		for range 1000 {
			m.receive(nil, netip.MustParseAddrPort("192.0.2.99:1"), nil)
			<-time.After(9500 * time.Microsecond)
		}
		if got := lookups.Load() - 2; got != 9 {
			t.Errorf("%d lookups in a flood of 9.5 s, want 9", got)
		}
	})
}

func TestGuestsAreLimitedAndExpire(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := &Mesh{gate: newGate([]int{1}, 5), ctx: t.Context()}
		var addrs []netip.Addr
		for i := range guestAddresses + 1 {
			addrs = append(addrs, netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}))
		}
		admitted := func(i int) bool { return m.gate.knows(addrs[i]) && m.resolver.allows(addrs[i], time.Now()) }
		m.Admit("new", addrs, time.Second)
		if !admitted(0) || m.gate.knows(addrs[guestAddresses]) {
			t.Error("the gate does not have exactly the guest's first addresses")
		}
		m.Admit("new", addrs[1:], time.Minute)
		m.Admit("new", addrs[1:], time.Second) // for another change, which expires sooner
		<-time.After(30 * time.Second)
		if m.gate.knows(addrs[0]) || !admitted(guestAddresses) {
			t.Error("the guest does not have its latest addresses and its latest deadline")
		}
		<-time.After(time.Minute)
		if m.gate.knows(addrs[1]) {
			t.Error("the guest is still admitted")
		}
	})
}

// A mesh refers to its handler, which has the whole state of an epoch.
func TestGuestsDoNotRetainAClosedMesh(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Mesh{gate: newGate([]int{1}, 5)}
		m.ctx, m.cancel = context.WithCancel(t.Context())
		m.Admit("new", []netip.Addr{netip.IPv6Loopback()}, 72*time.Hour)
		if err := m.Close(); err != nil {
			t.Fatal(err)
		}
		closed := weak.Make(m)
		synctest.Wait()
		if runtime.GC(); closed.Value() != nil {
			t.Error("the mesh is still reachable")
		}
	})
}

func TestAddressesOfANameShareItsHandshakes(t *testing.T) {
	t.Parallel()
	at := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}) }
	faulty, correct := &peerName{handshakes: limiter(1, 2)}, &peerName{handshakes: limiter(1, 2), addrs: []netip.Addr{at(0)}}
	for i := range 100 { // including the addresses of the other peers
		faulty.addrs = append(faulty.addrs, at(i))
	}
	r, now, allowed := resolver{fixed: map[netip.Addr]int{at(1): 1}, names: []*peerName{faulty, correct}}, time.Now(), 0
	for _, addr := range faulty.addrs[2:] {
		if r.allows(addr, now) {
			allowed++
		}
	}
	if allowed != faulty.handshakes.Burst() || !r.allows(at(0), now) || !r.allows(at(1), now) {
		t.Errorf("one name got %d handshakes, want its burst; and other peers must keep theirs", allowed)
	}
}
