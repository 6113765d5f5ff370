package gateway_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/quota"
)

// Requests of one byte stand for those of package operator. Each is answered with the epoch.
const (
	idleRequest = 'r'
	idleSession = 's'
)

const idlePlaces = 4

// idlePort is one replica that keeps connections.
type idlePort struct {
	*gatewaytest.Replica
	t        *testing.T
	cluster  *gatewaytest.Cluster
	shutdown func()
}

func onIdlePort(t *testing.T, test func(*idlePort)) {
	vtime.Test(t, func(t *testing.T) {
		ctx, shutdown := context.WithCancel(t.Context())
		idle := gateway.NewIdle(ctx, idlePlaces)
		t.Cleanup(idle.Wait)
		c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) { cfg.Idle = idle })
		test(&idlePort{c.Replicas[0], t, c, shutdown})
	})
}

// next starts the next epoch.
func (r *idlePort) next(change func(*gateway.Config)) {
	r.Again(r.t, func(cfg *gateway.Config) {
		cfg.Epoch++
		epoch := []byte{byte(cfg.Epoch)}
		cfg.AnswerIdle = func(conn *gateway.RequestConn, in *bufio.Reader) (bool, error) {
			request, _ := in.ReadByte() // the gateway has seen it
			_, err := conn.Write(epoch)
			return request == idleSession, err
		}
		if change != nil {
			change(cfg)
		}
	})
}

func (r *idlePort) hello() []byte {
	return clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: r.cluster.ID})
}

func (r *idlePort) enter(name string) *peer {
	p := knock(r.t, r.Replica, name, clientwire.EpochALPN)
	p.send(r.hello())
	p.expect(clientwire.KindWelcome, clientwire.KindProgress)
	_ = p.conn.SetDeadline(time.Now().Add(time.Hour))
	return p
}

// leave ends the epoch, and makes the connections idle.
func (r *idlePort) leave(peers ...*peer) {
	_ = r.Move()
	for _, p := range peers {
		p.expect(clientwire.KindLeave)
		p.send(clientwire.AppendLeave(nil))
		vtime.Elapse(time.Millisecond)
	}
}

func (p *peer) expect(kinds ...clientwire.Kind) {
	p.t.Helper()
	for _, want := range kinds {
		if kind, body := p.frame(); kind != want {
			p.t.Fatalf("a frame of kind %d, want %d: %q", kind, want, body)
		}
	}
}

func (p *peer) expectEpoch(want byte) {
	p.t.Helper()
	if epoch, err := p.in.ReadByte(); err != nil || epoch != want {
		p.t.Fatalf("epoch %d has answered, want %d: %v", epoch, want, err)
	}
}

// expectClosed requires that the connection ends within a time, and without more data.
func (p *peer) expectClosed(within time.Duration) {
	p.t.Helper()
	_ = p.conn.SetReadDeadline(time.Now().Add(within + time.Millisecond))
	if rest, err := io.ReadAll(p.in); len(rest) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		p.t.Errorf("the connection has not ended within %v: %q, %v", within, rest, err)
	}
}

// TestIdleConnectionCrossesEpochs: the last frames and the first request share a TLS record.
func TestIdleConnectionCrossesEpochs(t *testing.T) {
	onIdlePort(t, func(r *idlePort) {
		p := r.enter("alice")
		_ = r.Move()
		p.expect(clientwire.KindLeave)
		late := clientwire.AppendSubmit(nil, &clientwire.Submit{Seq: 1, Payload: make([]byte, 100)})
		p.send(append(clientwire.AppendLeave(late), idleRequest))
		vtime.Elapse(20 * time.Second)
		r.next(nil)
		p.expectEpoch(2)
		r.next(nil)
		p.send([]byte{idleSession})
		p.expectEpoch(3)
		p.send(r.hello())
		p.expect(clientwire.KindWelcome, clientwire.KindProgress)
		vtime.Elapse(50 * time.Second) // beyond the time for being idle
		p.submit(2, "x")
		if p.expect(clientwire.KindResult); r.cluster.Executed() != 1 || r.Stats().Accepted != 0 {
			t.Errorf("%d updates were executed, and %d connections accepted", r.cluster.Executed(), r.Stats().Accepted)
		}
	})
}

// TestLeaveDuringHandshake: a session that begins after Move ends like the others.
func TestLeaveDuringHandshake(t *testing.T) {
	onIdlePort(t, func(r *idlePort) {
		p := knock(r.t, r.Replica, "alice", clientwire.EpochALPN)
		p.send(nil)
		_ = r.Move()
		p.send(r.hello())
		p.expect(clientwire.KindWelcome, clientwire.KindProgress)
		r.leave(p)
		r.next(nil)
		p.send([]byte{idleRequest})
		p.expectEpoch(2)
	})
}

// TestLeaveWhileInDebt: the client's Leave is behind a frame that waits for the quota.
func TestLeaveWhileInDebt(t *testing.T) {
	submit := clientwire.AppendSubmit(nil, &clientwire.Submit{Seq: 1, Payload: []byte("x")})
	for _, frame := range [][]byte{submit, clientwire.AppendPing(nil, clientwire.KindFetch, 1)} {
		onIdlePort(t, func(r *idlePort) {
			p := r.enter("alice")
			r.Work().Charge(quota.Address(p.conn.LocalAddr()), 1<<30)
			p.send(frame)
			p.expect(clientwire.KindPong) // Backlogged
			r.leave(p)
			r.next(nil)
			p.send([]byte{idleRequest})
			p.expectEpoch(2)
		})
	}
}

func TestRevokedKeyOnKeptConnection(t *testing.T) {
	revoke := func(cfg *gateway.Config) { cfg.Admit = func(wire.ClientID) bool { return false } }
	onIdlePort(t, func(r *idlePort) { // it asks for a session
		p := r.enter("alice")
		r.leave(p)
		r.next(revoke)
		p.send([]byte{idleSession})
		p.expectEpoch(2)
		p.send(r.hello())
		if j := p.reject(); j.Code != clientwire.NotAdmitted {
			t.Errorf("%+v", j)
		}
	})
	onIdlePort(t, func(r *idlePort) { // it ignores Leave
		r.next(func(cfg *gateway.Config) { cfg.AdmitReader = func(wire.ClientID) bool { return true } })
		r.OnQuery = func(clientwire.Query, clientwire.Answer, func(clientwire.Answer)) {
			r.t.Error("a query was executed after Leave")
		}
		p := r.enter("alice")
		_ = r.Move()
		p.expect(clientwire.KindLeave)
		r.Replies().Put([]reply.Reply{{Key: reply.Key{Client: p.id, Seq: 1}, Epoch: 2, Ordinal: 1, Index: 1}})
		p.submit(1, "")
		p.submit(2, "x")
		p.send(clientwire.AppendQuery(nil, &clientwire.Query{}))
		p.send(clientwire.AppendPing(nil, clientwire.KindPing, 1))
		if p.expectClosed(5 * time.Second); r.cluster.Executed() > 0 {
			t.Error("an update was executed after Leave")
		}
	})
}

func TestIdleConnectionEndsWithReplicaKey(t *testing.T) {
	onIdlePort(t, func(r *idlePort) {
		p := r.enter("alice")
		r.leave(p)
		r.next(func(cfg *gateway.Config) { cfg.Key = gatewaytest.Key("next") })
		p.send([]byte{idleRequest})
		p.expectClosed(0)
	})
}

func TestClientCannotLeaveFirst(t *testing.T) {
	onIdlePort(t, func(r *idlePort) {
		p := r.enter("alice")
		p.send(clientwire.AppendLeave(nil))
		if j := p.reject(); j.Code != clientwire.BadFrame {
			t.Errorf("%+v", j)
		}
	})
}

func TestIdleLimits(t *testing.T) {
	onIdlePort(t, func(r *idlePort) { // places
		var peers []*peer
		for i := range idlePlaces + 1 {
			peers = append(peers, r.enter(fmt.Sprint(i)))
		}
		r.leave(peers...)
		r.next(nil)
		peers[0].expectClosed(0)
		for _, p := range peers[1:] {
			p.send([]byte{idleRequest})
			p.expectEpoch(2)
		}
	})
	onIdlePort(t, func(r *idlePort) { // requests a second, and time
		p := r.enter("alice")
		r.leave(p)
		r.next(nil)
		began := time.Now()
		p.send(bytes.Repeat([]byte{idleRequest}, 4000))
		answers, _ := io.ReadAll(p.in)
		if took := time.Since(began).Round(time.Second); took != time.Minute || len(answers)/100 != 30 {
			t.Errorf("%d answers in %v, want about 3050 in a minute", len(answers), took)
		}
	})
}

// TestShutdownClosesKeptConnections: it waits neither for an answer to Leave, nor for the next epoch.
func TestShutdownClosesKeptConnections(t *testing.T) {
	onIdlePort(t, func(r *idlePort) {
		idle, asking, silent := r.enter("idle"), r.enter("asking"), r.enter("silent")
		r.leave(idle, asking)
		asking.send([]byte{idleRequest})
		silent.expect(clientwire.KindLeave)
		vtime.Elapse(time.Millisecond)
		r.shutdown()
		for _, p := range []*peer{idle, asking, silent} {
			p.expectClosed(0)
		}
	})
}

// FuzzLeave: whatever a client sends after the replica's Leave, nothing is executed, and the connection ends in time.
func FuzzLeave(f *testing.F) {
	leave := clientwire.AppendLeave(nil)
	f.Add(leave)
	f.Add([]byte{2, 0, 0, 0, byte(clientwire.KindLeave), 0})
	f.Add(clientwire.AppendSubmit(append(leave, idleSession), &clientwire.Submit{Seq: 1}))
	f.Add(clientwire.AppendLeave(clientwire.AppendSubmit(nil, &clientwire.Submit{Seq: 1})))
	f.Fuzz(func(t *testing.T, data []byte) {
		onIdlePort(t, func(r *idlePort) {
			p := r.enter("alice")
			_ = r.Move()
			p.expect(clientwire.KindLeave)
			_, _ = p.conn.Write(data[:min(len(data), 16<<10)])
			r.next(func(cfg *gateway.Config) { cfg.Admit = func(wire.ClientID) bool { return false } })
			_ = p.conn.SetReadDeadline(time.Now().Add(61 * time.Second))
			if _, err := io.ReadAll(p.in); errors.Is(err, os.ErrDeadlineExceeded) || r.cluster.Executed() > 0 {
				t.Errorf("%d updates were executed: %v", r.cluster.Executed(), err)
			}
		})
	})
}
