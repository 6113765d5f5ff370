package quota

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const testUplinkBits, testRate = 8_000_000, 300_000

func freeUplink(int) time.Duration { return 0 }

type counter struct{ atomic.Int64 }

func (c *counter) Write(b []byte) (int, error) {
	c.Add(int64(len(b)))
	return len(b), nil
}

// flood writes without pause for the parties, on four connections each, until stop is called.
func flood(p *Pacer, w io.Writer, parties ...Party) (stop func()) {
	var writers sync.WaitGroup
	gone := make(chan struct{})
	for _, party := range parties {
		for range 4 {
			writers.Go(func() {
				for err := error(nil); err == nil; {
					_, err = p.Write(gone, party, w, make([]byte, 1<<20))
				}
			})
		}
	}
	return func() {
		close(gone)
		writers.Wait()
	}
}

// subnets returns parties in different networks of /48.
func subnets(count int) (parties []Party) {
	for i := range count {
		parties = append(parties, address(fmt.Sprintf("2001:db8:%x::1", i)))
	}
	return parties
}

func TestPacerLimitsAnyNumberOfParties(t *testing.T) {
	for _, count := range []int{1, 500} {
		synctest.Test(t, func(t *testing.T) {
			var unlisted, listed counter
			p := NewPacer(testUplinkBits, freeUplink)
			defer flood(p, &unlisted, subnets(count)...)()
			<-time.After(time.Second)
			if got := unlisted.Swap(0); got < testRate || got > testRate*12/10 {
				t.Errorf("%d parties got %d bytes in the first second, want the rate and at most one burst", count, got)
			}
			defer flood(p, &listed, Key([32]byte{1}))()
			<-time.After(time.Second)
			if got, others := listed.Load(), unlisted.Load(); got < 900_000 || got > 1_200_000 || others < testRate*9/10 {
				t.Errorf("a listed party got %d bytes, and %d others %d; want the rate of each class", got, count, others)
			}
			if len(p.lines[0].parties) != count {
				t.Errorf("%d parties wait, want %d", len(p.lines[0].parties), count)
			}
		})
	}
}

func TestPacerServesANewPartyWithinOneRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPacer(testUplinkBits, freeUplink)
		stop := flood(p, io.Discard, subnets(8)...)
		<-time.After(time.Second)
		began := time.Now()
		if p.Reserve(nil, address("192.0.2.1"), 1000); time.Since(began) > 110*time.Millisecond {
			t.Errorf("waited %v, want at most the time of nine pieces", time.Since(began))
		}
		if stop(); len(p.lines[0].parties)+len(p.lines[0].waiters) != 0 {
			t.Error("closed connections are still in the line")
		}
	})
}

func TestPacerWaitsForTheUplink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		free, charged := time.Now().Add(time.Second), 0
		p := NewPacer(testUplinkBits, func(bytes int) time.Duration {
			charged += bytes
			return min(time.Until(free), 100*time.Millisecond) // too short, as while answers yield
		})
		gone := make(chan struct{})
		close(gone)
		if _, err := p.Write(gone, Party{}, io.Discard, []byte{1}); !errors.Is(err, net.ErrClosed) || charged != 0 {
			t.Errorf("a closed connection got %v, and was charged %d bytes", err, charged)
		}
		cost := p.Reserve(nil, Party{}, 1000)
		if left := time.Until(free); left > uplinkSlack || left < 0 || charged != cost || cost <= 1000 {
			t.Errorf("granted %v early, at a cost of %d bytes, of which %d were charged", left, cost, charged)
		}
	})
}

func TestRefundedBytesAreFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, charged := time.Now(), 0
		p := NewPacer(testUplinkBits, func(bytes int) time.Duration {
			charged += bytes
			return 0
		})
		for range 1024 {
			p.Refund(Party{}, p.Reserve(nil, Party{}, 3000))
		}
		if time.Since(began) != 0 || charged != 0 {
			t.Errorf("1,024 handshakes took %v and %d bytes, want none", time.Since(began), charged)
		}
	})
}

// On a busy uplink, the classes alternate, and one /48 gets one turn however many addresses it uses.
func TestPacerAlternatesOnABusyUplink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		free := time.Now()
		p := NewPacer(testUplinkBits, func(bytes int) time.Duration {
			free = free.Add(time.Duration(bytes) * time.Second / 100_000)
			return time.Until(free)
		})
		var site, single, listed counter
		defer flood(p, &site, subnet(1), subnet(2), subnet(3))()
		defer flood(p, &single, address("192.0.2.1"))()
		defer flood(p, &listed, Key([32]byte{1}))()
		<-time.After(10 * time.Second)
		if a, b, c := site.Load()/10_000, single.Load()/10_000, listed.Load()/10_000; a < 21 || b < 21 || c < 44 {
			t.Errorf("got %d, %d and %d %% of the uplink, want a quarter, a quarter and half, less headers", a, b, c)
		}
	})
}

func TestKnownAddressesAreLimited(t *testing.T) {
	var k Known
	at := func(i int) net.Addr { return &net.TCPAddr{IP: net.IP{10, 0, byte(i >> 8), byte(i)}} }
	k.Add(at(0), [32]byte{1})
	for i := range 4 * maxKnown {
		k.Add(at(1+i/2), [32]byte{2})
	}
	first, _ := k.Key(at(0))
	if last, _ := k.Key(at(2 * maxKnown)); first != [32]byte{1} || last != [32]byte{2} || len(k.keys) != 1+knownPerKey {
		t.Errorf("one key has displaced another, or has more than its newest addresses: %d in all", len(k.keys))
	}
	for i := range 2 * maxKnown {
		k.Add(at(i), [32]byte{3, byte(i >> 8), byte(i)})
	}
	if len(k.keys) != maxKnown || len(k.origins) > maxKnown {
		t.Errorf("%d addresses of %d keys, want %d", len(k.keys), len(k.origins), maxKnown)
	}
}
