package overlay

import (
	"testing"

	"github.com/primebft/prime/internal/lab/transport/memory"
	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/transport"
)

// TestBeside: frames go directly while that works, over the overlay when it does not, and directly again.
func TestBeside(t *testing.T) {
	n := newNetwork(t, 2, 2)
	direct := memory.NewNetwork(2)
	var both [2]*Beside
	got := make(chan string, 1000)
	for i := range both {
		over, err := New(n.options(i+1, 2))
		if err != nil {
			t.Fatal(err)
		}
		both[i] = NewBeside(direct.Endpoint(i+1), over)
		if err := both[i].Start(func(_ int, _ transport.Class, b []byte) { got <- string(b) }); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = both[i].Close() })
	}
	way := func(address string) {
		t.Helper()
		transporttest.Eventually(t, "frames to go by "+address, func() bool {
			p := both[0].Peers()[0]
			return p.Connected && p.Address == address
		})
		both[0].Send(2, transport.Frame{Class: transport.Bounded, Source: 1, Bytes: []byte(address)})
		if b := <-got; b != address {
			t.Errorf("%q came by %s", b, address)
		}
	}
	way("memory")
	transporttest.Eventually(t, "the overlay to be ready", func() bool { return both[0].over.Peers()[0].Connected })
	direct.Cut(1, 2)
	way("overlay")
	direct.Heal(1, 2)
	way("memory")
}

// TestDirectIsAsGood: a direct link that loses packets, delays them or stops answering is left for the overlay, and
// used again when it has been well for a while.
func TestDirectIsAsGood(t *testing.T) {
	t.Parallel()
	well := transport.Peer{Connected: true, Datagrams: true, RoundTrip: 10}
	for name, trouble := range map[string]func(*transport.Peer){
		"it is down":         func(p *transport.Peer) { p.Connected = false },
		"it answers nothing": func(p *transport.Peer) { p.Datagrams, p.RoundTrip = false, 0 },
		"it is slow":         func(p *transport.Peer) { p.RoundTrip = 300 },
		"it loses packets":   func(p *transport.Peer) { p.Lost++ },
	} {
		w, p := way{good: trustAt}, well
		w.look(&p, true)
		if w.over.Load() {
			t.Errorf("%s: it was left before", name)
		}
		trouble(&p)
		if w.look(&p, true); !w.over.Load() {
			t.Errorf("%s, and it is used", name)
		}
		if w.look(&p, false); w.over.Load() {
			t.Errorf("%s: it is left though there is no other way", name)
		}
		p.Connected, p.Datagrams, p.RoundTrip = true, true, 11
		for range trustAt {
			w.look(&p, true)
		}
		if w.over.Load() {
			t.Errorf("%s no more, and it is not used", name)
		}
	}
	var w way
	if w.look(&transport.Peer{Connected: true}, true); w.sealed {
		t.Error("a link without datagrams is taken for one that has lost them")
	}
	for range 2 * trustAt {
		w.look(&transport.Peer{Connected: true}, true)
	}
	if w.over.Load() {
		t.Error("a link that never had datagrams is not used")
	}
}
