// Package gatewaytest runs the client ports of a whole cluster in one process, with a plain sequencer in place of the
// protocol, so that clients in any language can be tested against replicas that send false data, stall or refuse.
// The ports are real sockets, unless the test runs in virtual time.
package gatewaytest

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/admission"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/sys/ports"
	"github.com/primebft/prime/internal/sys/vnet"
)

// Cluster is n client ports over one order. The result of an update is "ok:" and its payload.
type Cluster struct {
	Group    group.Group
	ID       [32]byte
	Replicas []*Replica // by group.ID.Index

	mu       sync.Mutex
	ordinal  uint64
	executed map[reply.Key]int // times
}

// Replica is one client port. The functions make it misbehave; they are set before it is used.
type Replica struct {
	*gateway.Gateway
	ID      group.ID
	Key     ed25519.PrivateKey
	Address string

	// OnSubmit may refuse an update, or with ErrSwallow lose it.
	OnSubmit func(u wire.Update) error
	// Unfinished keeps executed updates in the admission window.
	Unfinished atomic.Bool
	// OnReply changes what the replica says of an executed update; false: it says nothing.
	OnReply func(r *reply.Reply) bool
	// Number is above which number it says that it takes updates; 0: it does not know.
	Number atomic.Uint64
	// OnNumbers is asked instead of Number, if it is set.
	OnNumbers func(client wire.ClientID, then func(uint64))
	// OnQuery is given what the replica would answer to a query, and says that, something else or nothing, now or later.
	OnQuery func(q clientwire.Query, a clientwire.Answer, say func(clientwire.Answer))

	cluster *Cluster
	config  gateway.Config
	store   *reply.Store
	queue   *admission.Queue
}

// ErrSwallow makes a replica take an update and do nothing with it.
var ErrSwallow = fmt.Errorf("swallowed")

// ErrExpired makes a replica refuse an update as that of a forgotten session.
var ErrExpired = fmt.Errorf("expired")

// Key is a fixed key for tests.
func Key(name string) ed25519.PrivateKey {
	seed := sha256.Sum256([]byte(name))
	return ed25519.NewKeyFromSeed(seed[:])
}

// New starts a cluster on free ports of the loopback interface and stops it when the test ends. change may alter the
// configuration of each gateway.
func New(t testing.TB, g group.Group, change func(id group.ID, cfg *gateway.Config)) *Cluster {
	c := &Cluster{Group: g, ID: sha256.Sum256([]byte(t.Name())), executed: map[reply.Key]int{}}
	var queues sync.WaitGroup
	stop := make(chan struct{})
	t.Cleanup(func() { close(stop); queues.Wait() })
	for id := range g.All().All() {
		r := &Replica{ID: id, Key: Key(id.String()), cluster: c, store: reply.New(64 << 20)}
		r.queue = admission.New(time.Minute)
		queues.Go(func() { r.queue.Run(stop) })
		r.config = gateway.Config{Cluster: c.ID, Epoch: 1, Replica: id, Group: g, Key: r.Key}
		if change != nil {
			change(id, &r.config)
		}
		port, err := ports.Reserve(1)
		if err != nil {
			t.Fatal(err)
		}
		r.Address = fmt.Sprint("127.0.0.1:", port)
		r.Start(t)
		c.Replicas = append(c.Replicas, r)
	}
	t.Cleanup(func() {
		for _, r := range c.Replicas {
			r.Close()
		}
	})
	return c
}

// Start opens the replica's port, again if it was closed. Reopen a port only in virtual time: a child process that
// another test is starting can hold a copy of a real socket.
func (r *Replica) Start(t testing.TB) {
	t.Helper()
	ln, err := vnet.Listen("tcp", r.Address)
	if err != nil {
		t.Fatal(err)
	}
	if r.Gateway, err = gateway.Start(ln, r.config, r); err != nil {
		t.Fatal(err)
	}
}

// Again closes the replica's port and opens it with another configuration.
func (r *Replica) Again(t testing.TB, change func(*gateway.Config)) {
	t.Helper()
	if err := errors.Join(r.Move(), r.Close()); err != nil {
		t.Fatal(err)
	}
	change(&r.config)
	r.Start(t)
}

// Admission implements gateway.Backend.
func (r *Replica) Admission() *admission.Queue { return r.queue }

// Replies implements gateway.Backend.
func (r *Replica) Replies() *reply.Store { return r.store }

// Numbers implements gateway.Backend.
func (r *Replica) Numbers(client wire.ClientID, then func(uint64)) {
	if r.OnNumbers != nil {
		r.OnNumbers(client, then)
		return
	}
	then(r.Number.Load())
}

// Query implements gateway.Backend: the answer is the result of an update, as of the last ordinal.
func (r *Replica) Query(_ wire.ClientID, q clientwire.Query, then func(clientwire.Answer)) {
	r.cluster.mu.Lock()
	last := r.cluster.ordinal
	r.cluster.mu.Unlock()
	a := clientwire.Answer{Marked: true, Mark: last, Status: clientwire.NotYet}
	if q.AtLeast <= last {
		a.Status, a.AsOf, a.Result = clientwire.Answered, last, append([]byte("ok:"), q.Payload...)
	}
	if r.OnQuery != nil {
		r.OnQuery(q, a, then)
		return
	}
	then(a)
}

// Submit implements gateway.Backend: the batch is executed at once, everywhere.
func (r *Replica) Submit(batch wire.Batch) error {
	var taken []wire.Update
	for _, u := range batch {
		var err error
		if r.OnSubmit != nil {
			err = r.OnSubmit(u)
		}
		switch err {
		case nil:
			taken = append(taken, u)
		case ErrSwallow:
		case ErrExpired:
			r.store.Refuse([]effect.Refusal{{Client: u.Client, Seq: u.Seq, Why: effect.Expired}})
		default:
			return err
		}
	}
	for _, u := range taken {
		r.cluster.execute(r, u)
	}
	if !r.Unfinished.Load() {
		r.queue.Finish(math.MaxUint64, admission.Speed{})
	}
	return nil
}

func (c *Cluster) execute(by *Replica, u wire.Update) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := reply.Key{Client: u.Client, Seq: u.Seq}
	if c.executed[key] > 0 {
		by.store.Refuse([]effect.Refusal{{Client: u.Client, Seq: u.Seq, Why: effect.Duplicate}})
		return
	}
	c.executed[key]++
	c.ordinal++
	for _, r := range c.Replicas {
		p := reply.Reply{Key: key, Epoch: 1, Ordinal: c.ordinal, Index: 1, Result: append([]byte("ok:"), u.Payload...)}
		p.Payload = reply.Sum(u.Payload)
		if r.OnReply == nil || r.OnReply(&p) {
			r.store.Put([]reply.Reply{p})
		}
	}
}

// Executed is how many updates were executed.
func (c *Cluster) Executed() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.executed)
}

// Skip sets the ordinal that the replica reports as executed, as after a checkpoint.
func (r *Replica) Skip(ordinal uint64) { r.store.Skip(ordinal) }
