package gateway

import (
	"context"
	"net"
	"os"

	"github.com/primebft/prime/internal/sys/preauth"
	"github.com/primebft/prime/internal/sys/quota"
)

// meter stands between a stranger and the handshake: it lets the stranger send only so many bytes, so that it cannot make the
// handshake hold more, and it lets only a few handshakes compute at once, so that a flood of them, each worth several
// signatures, does not keep the protocol from the processors. A handshake computes whenever it does not read. All is done by
// the one goroutine that reads the connection.
type meter struct {
	net.Conn
	h         *preauth.Conn
	left      int           // -1: as many as it likes
	compute   chan struct{} // as many tokens as may compute
	computing bool

	pacer    *quota.Pacer // nil if writes are not limited
	party    quota.Party
	gone     <-chan struct{} // closed when the handshake or the session has ended
	proved   bool            // the handshake has proved a key
	reserved int             // at pacer, for the handshake
}

// newMeter returns the meter of a handshake that lasts until ctx ends. It calls cancel if the handshake is evicted.
func (g *Gateway) newMeter(ctx context.Context, cancel func(), raw net.Conn, h *preauth.Conn) *meter {
	m := &meter{Conn: raw, h: h, left: strangerBytes, compute: g.compute, pacer: g.cfg.Pacer, gone: ctx.Done()}
	if m.pacer == nil {
		return m
	}
	m.party = quota.Address(raw.RemoteAddr())
	if key, ok := g.cfg.Known.Key(raw.RemoteAddr()); ok && g.cfg.Listed(key) { // operators may have removed it
		m.party = quota.Key(key)
	}
	g.serving.Go(func() {
		select {
		case <-h.Gone:
			cancel()
		case <-ctx.Done():
		}
	})
	return m
}

// Write implements net.Conn.
func (m *meter) Write(b []byte) (int, error) {
	if m.pacer == nil {
		return m.Conn.Write(b)
	}
	if m.left >= 0 { // the goroutine of the handshake must not hold a CPU while it waits
		m.rest()
	}
	if m.proved {
		return m.pacer.Write(m.gone, m.party, m.Conn, b)
	}
	cost := m.pacer.Reserve(m.gone, m.party, len(b))
	if m.reserved += cost; cost == 0 {
		return 0, net.ErrClosed
	}
	return m.Conn.Write(b)
}

// settle ends the handshake. If its key is not paced, the handshake and all later writes are free.
func (m *meter) settle(party quota.Party, paced bool) {
	if m.pacer != nil && !paced {
		m.pacer.Refund(m.party, m.reserved)
		m.pacer = nil
	}
	m.party, m.proved = party, true
}

// Read implements net.Conn.
func (m *meter) Read(b []byte) (int, error) {
	if m.left < 0 {
		return m.Conn.Read(b)
	}
	if m.left == 0 {
		return 0, errTalkative
	}
	m.rest()
	n, err := m.Conn.Read(b[:min(len(b), m.left)])
	m.left -= n
	if err != nil {
		return n, err
	}
	select {
	case m.compute <- struct{}{}:
		m.computing = true
		return n, nil
	case <-m.gone:
		return 0, os.ErrDeadlineExceeded
	}
}

// rest gives the processors to another handshake.
func (m *meter) rest() {
	if m.computing {
		<-m.compute
		m.computing = false
	}
}
