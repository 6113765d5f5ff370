package bridge

import (
	"cmp"
	"crypto/rand"
	"crypto/rsa"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/internal/proto/group"
)

const client = 32

// key signs for all senders.
var key = sync.OnceValue(func() *rsa.PrivateKey {
	k, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		panic(err)
	}
	return k
})

func signed(e ipc.Event) []byte {
	b, err := ipc.V4.EncodeUpdate(e, key())
	if err != nil {
		panic(err)
	}
	return b
}

// plant is a master's replicated state.
type plant struct{ seq, applied uint32 }

// copyOf identifies equal states that peers have sent.
type copyOf struct {
	at ipc.Position
	plant
}

// memory is everything that a reset erases.
type memory struct {
	plant
	at       ipc.Position
	waiting  bool           // for the state at position at
	buffered []ipc.Delivery // while waiting
	copies   map[copyOf]int
	mute     bool // it has missed signature shares, and answers no client until its next transfer
}

// master models the rules by which Spire's SCADA master consumes events.
type master struct {
	memory
	id                int
	lastEvent         time.Time     // zero before the first
	stopped           chan struct{} // while not nil, the master does not read
	resets, transfers int
	updates           int           // including duplicates
	active            bool          // its main thread has received something
	unread            int           // datagrams that wait while it is stopped
	delay             time.Duration // for each event
}

// site holds the masters, and the sockets of their daemons.
type site struct {
	t *testing.T
	g group.Group

	mu      sync.Mutex
	masters map[int]*master
	inputs  map[int]chan []byte
	cut     int  // the machine that is cut off from both networks
	offline set  // the masters whose own network has failed
	others  bool // the applications are not Spire's: they lack its socket, and never ask for a transfer
	noatime bool // activity is invisible
	seq     uint32

	latency [ipc.MaxServers + 1]time.Duration // of states, by receiver

	noRefresh bool // of the daemons that start from now on
}

func newSite(t *testing.T, f, k int) *site {
	g, err := group.New(f, k)
	if err != nil {
		t.Fatal(err)
	}
	s := &site{t: t, g: g, masters: map[int]*master{}, inputs: map[int]chan []byte{}}
	for id := 1; id <= g.N(); id++ {
		s.inputs[id] = make(chan []byte, 2*queueLength)
		s.restartMaster(id)
	}
	return s
}

func (s *site) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *site) restartMaster(id int) {
	s.locked(func() { s.masters[id] = &master{id: id, memory: memory{copies: map[copyOf]int{}}} })
}

func (s *site) master(id int) (m master) {
	s.locked(func() { m = *s.masters[id] })
	return m
}

func (s *site) newBridge(id int, log io.Writer) *Bridge {
	keys := ipc.Keys{}
	for sender := range uint32(client) {
		keys[sender+1] = &key().PublicKey
	}
	return New(Config{Self: id, Group: s.g, Layout: ipc.V4, Keys: keys, Log: slog.New(slog.NewTextHandler(log, nil)),
		NoRefresh: s.noRefresh,
		Activity:  func() ipc.Activity { return activity{s, id} },
		Dial: func() (ipc.Sender, error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.masters[id] == nil {
				return nil, fs.ErrNotExist
			}
			return &pipe{s, s.masters[id], make(chan struct{})}, nil
		}})
}

func (s *site) serve(b *Bridge, r Replica) { b.Serve(r, input{s.inputs[b.Self], b.ctx.Done()}) }

// submit sends the client's next update through some daemons.
func (s *site) submit(ids ...int) {
	s.seq++
	for _, id := range ids {
		s.inputs[id] <- signed(ipc.Event{Sender: client, Incarnation: 1, Seq: s.seq})
	}
}

// disagreement describes a master that has not applied exactly this many updates, up to the last one.
func (s *site) disagreement(applied uint32, ids ...int) string {
	for _, id := range ids {
		if m := s.master(id); m.plant != (plant{s.seq, applied}) || m.waiting || m.at != s.master(ids[0]).at {
			return fmt.Sprintf("master %d has %+v at %v, waiting: %v; want %d updates up to %d",
				id, m.plant, m.at, m.waiting, applied, s.seq)
		}
	}
	return ""
}

func follows(p, q ipc.Position) bool {
	if p.Index < p.Total {
		return q == ipc.Position{Ordinal: p.Ordinal, Index: p.Index + 1, Total: p.Total}
	}
	return q.Ordinal == p.Ordinal+1 && q.Index == 1
}

func (s *site) receive(m *master, d ipc.Delivery) {
	if d.Signal() == ipc.Reset {
		if d.Ordinal != 0 || time.Since(m.lastEvent) < 100*time.Millisecond {
			s.t.Errorf("master %d aborts: reset at %v, %v after an event", m.id, d.Position, time.Since(m.lastEvent))
		}
		m.memory = memory{copies: map[copyOf]int{}}
		m.resets++
		m.active = true
		return
	}
	if !s.others && m.lastEvent.IsZero() && !follows(m.at, d.Position) {
		s.inputs[m.id] <- signed(ipc.Transfer.From(m.id))
	}
	m.lastEvent = time.Now()
	if d.Signal() == ipc.NoOp && d.Ordinal == 0 {
		return
	}
	if d.Signal() == ipc.Transfer {
		m.transfers++
	} else if d.Signal() == 0 {
		m.updates++
	}
	s.process(m, d)
}

func (s *site) process(m *master, d ipc.Delivery) {
	switch transfer := d.Signal() == ipc.Transfer; {
	case cmp.Or(cmp.Compare(d.Ordinal, m.at.Ordinal), cmp.Compare(d.Index, m.at.Index)) <= 0:
		s.t.Errorf("master %d got %v after %v", m.id, d.Position, m.at)
	case m.waiting:
		m.buffered = append(m.buffered, d)
	case !follows(m.at, d.Position):
		if transfer && int(d.Sender) == m.id {
			m.at, m.waiting = d.Position, true
			s.install(m)
		}
	default:
		m.at = d.Position
		m.active = m.active || transfer && int(d.Sender) != m.id
		if to := s.masters[int(d.Sender)]; transfer && to != nil && to != m && s.online(m.id) && s.online(to.id) {
			s.sendState(to, copyOf{m.at, m.plant})
		} else if d.Sender == client && d.Seq > m.seq {
			m.plant = plant{d.Seq, m.applied + 1}
			m.active = true
			s.loseShares()
		}
	}
}

func (s *site) sendState(to *master, c copyOf) {
	arrive := func() {
		to.copies[c]++
		s.install(to)
	}
	if latency := s.latency[to.id]; latency > 0 {
		time.AfterFunc(latency, func() { s.locked(arrive) })
	} else {
		arrive()
	}
}

func (s *site) online(id int) bool { return s.cut != id && s.offline&(1<<id) == 0 }

// setOffline makes the masters' network fail at exactly these machines. The replicas stay connected.
func (s *site) setOffline(ids ...int) {
	s.locked(func() {
		s.offline = 0
		for _, id := range ids {
			s.offline.add(id)
		}
	})
}

// loseShares mutes the masters that do not get f+1 signature shares for an update.
func (s *site) loseShares() {
	shares := 0
	for id, m := range s.masters {
		if m != nil && !m.waiting && s.online(id) {
			shares++
		}
	}
	for id, m := range s.masters {
		if m != nil && (!s.online(id) || shares <= s.g.F()) {
			m.mute = true
		}
	}
}

// activity is the socket of a master's main thread.
type activity struct {
	*site
	id int
}

func (a activity) Clear() (bound bool) {
	a.locked(func() {
		if bound = !a.others && a.masters[a.id] != nil; bound {
			a.masters[a.id].active = false
		}
	})
	return bound
}

func (a activity) Seen() (seen bool) {
	a.locked(func() { seen = !a.noatime && !a.others && a.masters[a.id] != nil && a.masters[a.id].active })
	return seen
}

// install completes a transfer if f+1 equal states have arrived.
func (s *site) install(m *master) {
	for c, count := range m.copies {
		if m.waiting && c.at == m.at && count > s.g.F() {
			buffered := m.buffered
			m.plant, m.waiting, m.buffered, m.mute, m.active = c.plant, false, nil, false, true
			for _, d := range buffered {
				s.process(m, d)
			}
			return
		}
	}
}

// pipe is a daemon's connection to one run of a master.
type pipe struct {
	*site
	m      *master
	closed chan struct{}
}

func (p *pipe) Write(b []byte) (int, error) {
	var stopped chan struct{}
	var delay time.Duration
	p.locked(func() { stopped, delay, p.m.unread = p.m.stopped, p.m.delay, 1 })
	if delay > 0 {
		select {
		case <-time.After(delay):
		case <-p.closed:
		}
	}
	if stopped != nil {
		select {
		case <-stopped:
		case <-p.closed:
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.m.unread = 0
	d, err := ipc.V4.ParseDelivery(b)
	if err != nil || p.masters[p.m.id] != p.m {
		return 0, net.ErrClosed
	}
	p.receive(p.m, d)
	return len(b), nil
}

func (p *pipe) Replaced() (replaced bool) {
	p.locked(func() { replaced = p.masters[p.m.id] != nil && p.masters[p.m.id] != p.m })
	return replaced
}

func (p *pipe) Ended() (ended bool) {
	p.locked(func() { ended = p.masters[p.m.id] != p.m })
	return ended
}

func (p *pipe) Unread() (unread int) {
	p.locked(func() { unread = p.m.unread })
	return unread
}

func (p *pipe) Close() error {
	close(p.closed)
	return nil
}

// input is a daemon's socket.
type input struct {
	datagrams <-chan []byte
	closed    <-chan struct{}
}

func (i input) Read(b []byte) (int, error) {
	select {
	case datagram := <-i.datagrams:
		return copy(b, datagram), nil
	case <-i.closed:
		return 0, net.ErrClosed
	}
}

func (input) Close() error { return nil }
