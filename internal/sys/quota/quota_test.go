package quota

import (
	"net"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// All tests run in virtual time.

func address(text string) Party {
	return Address(net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(text), 1)))
}

// subnet is the i-th /64 of one /48.
func subnet(i int) Party {
	return Address(&net.TCPAddr{IP: net.IP{0x20, 1, 0xd, 0xb8, 0, 0, byte(i >> 8), byte(i), 15: 1}})
}

func wantWait(t *testing.T, l *Limiter, p Party, want time.Duration) {
	t.Helper()
	began := time.Now()
	l.Wait(nil, p, 0)
	if got := time.Since(began); got.Round(time.Millisecond) != want {
		t.Errorf("waited %v, want %v", got, want)
	}
}

// TestPartiesShareTheRate: a party waits for its own debt only, which drains at an equal share of its class's rate.
func TestPartiesShareTheRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, a, b := New(1000, 100), Key([32]byte{1}), Key([32]byte{2})
		l.Charge(a, 100)
		wantWait(t, l, a, 0)
		l.Charge(a, 3000)
		l.Charge(b, 1100)
		l.Charge(address("192.0.2.1"), 1e6)
		wantWait(t, l, Key([32]byte{3}), 0)
		wantWait(t, l, address("192.0.2.2"), 0)
		wantWait(t, l, b, 2*time.Second)
		wantWait(t, l, a, 2100*time.Millisecond) // alone after 200 ms
		wantWait(t, l, b, 0)
		l.Charge(b, 1e6) // idle time has earned a nothing
		l.Charge(a, 500)
		wantWait(t, l, a, time.Second)
	})
}

// TestWaitersReserveNothing: cancelled waiters neither add to the debt nor clear it, and the others proceed in order.
func TestWaitersReserveNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, p, done := New(1000, 0), address("192.0.2.1"), make(chan struct{})
		l.Charge(p, 1000)
		var waiters sync.WaitGroup
		order := make(chan int, 20)
		for i := range cap(order) {
			waiters.Go(func() {
				if i%4 == 3 && l.Wait(nil, p, 500) || i%4 != 3 && l.Wait(done, p, 1e6) {
					order <- i
				}
			})
			synctest.Wait()
		}
		began := time.Now()
		close(done)
		waiters.Wait()
		if got := time.Since(began).Round(time.Millisecond); got < time.Second || l.Charged() != 3500 {
			t.Errorf("done after %v with %d charged", got, l.Charged())
		}
		if first := <-order; first != 3 || len(order) != 4 {
			t.Errorf("waiter %d was the first of %d", first, len(order)+1)
		}
	})
}

// TestAccountsAreBounded: any number of addresses share a bounded number of accounts, and clear no debt by that. One
// network does not occupy all shared accounts.
func TestAccountsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, cancelled := New(1000, 100), make(chan struct{})
		close(cancelled)
		admitted := 0
		for i := range 4 * maxAccounts {
			if l.Wait(cancelled, subnet(i%(2*maxAccounts)), 1000) {
				admitted++
			}
			if !l.Wait(cancelled, Key([32]byte{byte(i), byte(i >> 8)}), 1000) {
				t.Fatalf("listed key %d waits", i)
			}
		}
		if admitted != maxAccounts+1 {
			t.Errorf("%d requests were admitted, want %d", admitted, maxAccounts+1)
		}
		for i := range 4096 {
			l.Wait(cancelled, Address(&net.TCPAddr{IP: net.IP{10, byte(i >> 8), byte(i), 1}}), 1000)
		}
		if got := len(l.unlisted.accounts); got != maxAccounts+sharedAccounts {
			t.Errorf("%d accounts", got)
		}
	})
}

func TestVictim(t *testing.T) {
	for owners, want := range map[string]int{"": -1, "abc": -1, "abb": 1, "aabbb": 2, "abab": 0, "naa": -1, "naaa": 1} {
		if got := Victim([]byte(owners), 'n'); got != want {
			t.Errorf("%q: %d, want %d", owners, got, want)
		}
	}
}
