package epochs

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/kernel"
)

// Numbers of the clients, for kernel.ClientID. The regular clients come first.
const (
	forgingClient = 1000 // submits invalid reconfiguration certificates
	probeClients  = 2000 // plus the number of a machine
)

// clientKeys returns the keys of all clients of a run.
func clientKeys() [][32]byte {
	keys := [][32]byte{kernel.ClientID(forgingClient)}
	for i := range len(clients{}.all) {
		keys = append(keys, kernel.ClientID(i))
	}
	for i := range maxMachines {
		keys = append(keys, kernel.ClientID(probeClients+1+i))
	}
	return keys
}

// clients each have a few updates in flight, and retry them at other replicas until they are executed.
type clients struct {
	all  [3]client
	turn int
	done []wire.Update // the last that were executed
}

type client struct {
	last uint64
	open []*request
}

// request is an update in flight.
type request struct {
	update wire.Update
	at     clock.Instant // of its last submission
}

func (a *clients) find(key check.UpdateKey) (client *client, at int) {
	for i := range a.all {
		for k, u := range a.all[i].open {
			if u.update.Client == key.Client && u.update.Seq == key.Seq {
				return &a.all[i], k
			}
		}
	}
	return nil, 0
}

func (a *clients) awaits(key check.UpdateKey) bool {
	c, _ := a.find(key)
	return c != nil
}

func (a *clients) executed(key check.UpdateKey) {
	if c, at := a.find(key); c != nil {
		a.done = append(a.done[max(0, len(a.done)-15):], c.open[at].update)
		c.open = append(c.open[:at:at], c.open[at+1:]...)
	}
}

// submit lets a client submit a new update, or retry an earlier one.
func (s *simulation) submit() {
	s.within(2*s.plan.pause, s.submit)
	a := &s.clients
	a.turn++
	i := a.turn % len(a.all)
	c := &a.all[i]
	m := s.machines[s.Rand.IntN(len(s.machines))]
	if m.replica == nil || m.Byzantine() {
		return
	}
	if n := len(a.done); n > 0 && s.Rand.IntN(4) == 0 { // its client has not heard the result
		m.submit(a.done[s.Rand.IntN(n)])
		return
	}
	if len(c.open) < 3 && (s.FaultPhase() || !s.changesDone() || s.turns.taken) {
		if c.last++; c.last == 1 {
			c.last = uint64(s.Calendar()) / 1000 // as those of real clients
		}
		c.open = append(c.open, &request{wire.Update{Client: kernel.ClientID(i), Seq: c.last,
			Payload: kernel.Payload(s.Rand, 100)}, s.Now})
		s.report.Updates++
		s.report.Accepted++
		m.submit(c.open[len(c.open)-1].update)
		return
	}
	for _, u := range c.open {
		if s.Now.Sub(u.at) > 300*time.Millisecond {
			u.at = s.Now
			m.submit(u.update)
			return
		}
	}
}
