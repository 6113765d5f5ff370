package machine

import (
	"crypto/ed25519"
	"net"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/proto/wire"
	model "github.com/primebft/prime/internal/sim/cpu"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/transport"
)

// cpu applies the CPU model of the latency simulation to a real replica. As there, a round of work is done at once and
// charged, and its output and the next round wait for the charged time. The real sign.Pool forms the rounds.
type cpu struct {
	costs  model.Costs
	factor time.Duration
	counts *Counts

	mu     sync.Mutex
	idleAt time.Time
}

// charge queues work with a cost of the model.
func (c *cpu) charge(cost time.Duration) { c.occupy(cost * c.factor) }

func (c *cpu) occupy(d time.Duration) {
	if d == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if now := time.Now(); c.idleAt.Before(now) {
		c.idleAt = now
	}
	c.idleAt = c.idleAt.Add(d)
}

// AwaitCPU implements sign.Simulated.
func (c *cpu) AwaitCPU() {
	if c.factor == 0 {
		return
	}
	c.mu.Lock()
	idleAt := c.idleAt
	c.mu.Unlock()
	vtime.Elapse(time.Until(idleAt))
}

// scheme charges for signatures instead of computing them. All parties are correct, so it accepts any signature.
type scheme struct {
	sign.Ed25519
	*cpu
	replicas []config.Replica
}

func (s scheme) Sign(key ed25519.PrivateKey, message []byte) wire.Signature {
	s.counts.Signatures.Add(1)
	s.charge(s.costs.Sign)
	s.AwaitCPU()
	return kernel.Checksum{}.Sign(key, message)
}

func (s scheme) Verify(key ed25519.PublicKey, _ []byte, _ *wire.Signature) bool {
	s.counts.Verifications.Add(1)
	if slices.ContainsFunc(s.replicas, func(r config.Replica) bool { return string(r.PublicKey) == string(key) }) {
		s.charge(s.costs.VerifyReplica)
	} else {
		s.charge(s.costs.Verify)
	}
	return true
}

// withScheme uses reflection, because package prime must not offer this option.
func withScheme(s sign.Simulated) prime.Option {
	return reflect.MakeFunc(reflect.TypeFor[prime.Option](), func(args []reflect.Value) []reflect.Value {
		args[0].Elem().FieldByName("Scheme").Set(reflect.ValueOf(s))
		return nil
	}).Interface().(prime.Option)
}

// chargedLinks charges for the frames between replicas.
type chargedLinks struct {
	transport.Transport
	*cpu
	last atomic.Pointer[byte] // identifies the frame of the previous Send
}

func (l *chargedLinks) Send(to int, f transport.Frame) {
	if first := &f.Bytes[0]; l.last.Swap(first) == first {
		l.charge(l.costs.Frame)
	} else {
		l.charge(l.costs.OfFrame(len(f.Bytes)))
	}
	l.counts.ToPeers[wire.KindOf(f.Bytes)].Add(int64(len(f.Bytes)))
	l.Transport.Send(to, f)
}

func (l *chargedLinks) Start(handle transport.Handler) error {
	return l.Transport.Start(func(from int, class transport.Class, frame []byte) {
		l.charge(l.costs.OfFrame(len(frame)))
		handle(from, class, frame)
	})
}

type deadlineListener interface {
	net.Listener
	SetDeadline(time.Time) error
}

// chargedPort charges a frame for each read and write at the client port, so refusals and retries are not free.
type chargedPort struct {
	deadlineListener
	*cpu
}

func (p chargedPort) Accept() (net.Conn, error) {
	conn, err := p.deadlineListener.Accept()
	if err != nil {
		return nil, err
	}
	return chargedConn{conn.(vnet.Stream), p.cpu}, nil
}

type chargedConn struct {
	vnet.Stream
	*cpu
}

func (c chargedConn) Read(b []byte) (int, error) {
	n, err := c.Stream.Read(b)
	c.counts.FromClients.Add(int64(n))
	c.charge(c.costs.OfFrame(n))
	if err == nil && n < len(b) { // a reader with more data would keep the CPU
		c.AwaitCPU()
	}
	return n, err
}

func (c chargedConn) Write(b []byte) (int, error) {
	c.charge(c.costs.OfFrame(len(b)))
	c.counts.ToClients.Add(int64(len(b)))
	return c.Stream.Write(b)
}
