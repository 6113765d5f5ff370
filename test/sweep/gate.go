package sweep

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/transport"
)

// call is a kind of call of an application, at which a gate can stop it.
type call string

const (
	callOpen     call = "open"     // Position, LastRecord or Reset; for a separate process, its start
	callApply    call = "apply"    // Deliver or Apply, with an update
	callInstall  call = "install"  // Restore, or a TransferPoint for the application's own replica
	callSnapshot call = "snapshot" // Snapshot
)

// gate keeps a machine in one phase of a recovery. It delays calls of its application, and drops messages to it.
type gate struct {
	mu       sync.Mutex
	call     call          // the calls that wait; empty if none does
	after    uint64        // of callApply, only those for later ordinals wait
	opened   chan struct{} // closed when those may continue
	waiting  int
	dropped  []transport.Class
	isolated bool // the application gets no state from its peers' applications
	denied   int  // messages and states that the machine has not received
}

var allClasses = []transport.Class{transport.Timely, transport.Bounded, transport.Recon, transport.Bulk}

// hold makes calls of one kind wait, and lets all others continue. An empty kind holds none.
func (g *gate) hold(kind call) { g.holdAfter(kind, 0) }

// holdAfter is hold, but lets the application apply the records up to an ordinal.
func (g *gate) holdAfter(kind call, ordinal uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.opened != nil {
		close(g.opened)
	}
	g.call, g.after, g.opened, g.waiting = kind, ordinal, make(chan struct{}), 0
}

// drop discards the messages of these classes that peers send to the machine, and lets all others pass.
func (g *gate) drop(classes ...transport.Class) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.dropped, g.isolated, g.denied = classes, false, 0
}

// isolate makes the application's own state transfers fail.
func (g *gate) isolate() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isolated = true
}

// open ends all delays and losses.
func (g *gate) open() {
	g.hold("")
	g.drop()
}

// reached reports whether a call waits at the gate, or else whether the gate has denied the machine something.
func (g *gate) reached() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.waiting > 0 || g.call == "" && g.denied > 0
}

func (g *gate) drops(class transport.Class) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.deny(slices.Contains(g.dropped, class))
}

func (g *gate) isolates() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.deny(g.isolated)
}

func (g *gate) deny(denied bool) bool {
	if denied {
		g.denied++
	}
	return denied
}

// pass begins a call of the application, and returns when the gate opens or the process ends.
func (p *Process) pass(kind call) { p.passAt(kind, math.MaxUint64) }

// passAt is pass for a call with a record.
func (p *Process) passAt(kind call, ordinal uint64) {
	g := &p.machine.gate
	g.mu.Lock()
	opened, held := g.opened, g.call == kind && ordinal > g.after
	if held {
		g.waiting++
	}
	g.mu.Unlock()
	if held {
		select {
		case <-opened:
		case <-p.killed:
		}
	}
}

// partition cuts a machine off from all others, the client and the operator.
func (m *machine) partition(d time.Duration) {
	c, until := m.cluster, time.Now().Add(d)
	m.log.Info("SWEEP: partition", "for", d)
	hosts := []*memnet.Host{c.network.Host("127.0.0.1")}
	for _, other := range c.machines {
		if other != m {
			hosts = append(hosts, other.host)
		}
	}
	for _, h := range hosts {
		m.host.ChangePath(h, func(p *memnet.Path) { p.DownUntil = until })
	}
}

// drops reports whether the gate of the member with an ID discards a message.
func (c *cluster) drops(to int, class transport.Class) bool {
	members := c.members
	return to <= len(members) && members[to-1].id == to && members[to-1].gate.drops(class)
}
