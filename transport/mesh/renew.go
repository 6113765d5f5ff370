package mesh

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/vnet"
)

// The keys of a TLS connection are safe for 2^24.5 full records (RFC 8446, 5.5), and crypto/tls never begins to
// change them. So a replica replaces its connections long before that, one at a time. The one that dials prepares the
// next connection, stops writing to the old one after a whole frame, and closes its half. Its peer reads what is
// left, ends what it is writing itself, and closes the other half. Only then does the first hello go over the next
// connection: so nothing is overtaken, and no more is lost than what the peer is in the middle of, also if it is of
// release 1, which takes the hello of a new connection for a sign that the old one is dead. A replica that does not
// dial can only close its half.

// When a connection is replaced.
const (
	renewAge     = time.Hour       // or up to a quarter earlier: those that were made together do not end together
	renewRecords = 1 << 23         // written and read
	renewPause   = 5 * time.Second // between two connections that a replica replaces
	renewRetry   = 5 * time.Minute // before one is chosen again
	renewByOther = 2               // a replica that does not dial bears so many times as much: its peer should be first
)

// errLeft ends a writer that has written its last frame to a connection.
var errLeft = errors.New("the connection is being closed")

// renewLoop replaces connections.
func (m *Mesh) renewLoop() {
	tick := time.NewTicker(renewPause)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			m.renew()
		case <-m.ctx.Done():
			return
		}
	}
}

// renew replaces the oldest of the connections that have lived for too long or carried too much, if there is any.
func (m *Mesh) renew() {
	now := m.passed()
	var lane *lane
	var worn *link
	for _, p := range m.peers {
		if p == nil {
			continue
		}
		for _, l := range p.lanes {
			if n := l.current(); n != nil && n.worn(now, p.dials()) && (worn == nil || n.made < worn.made) {
				lane, worn = l, n
			}
		}
	}
	if worn == nil {
		return
	}
	worn.spared.Store(int64(now.Add(renewRetry)))
	if lane.peer.dials() {
		signal(lane.renewal)
	} else {
		worn.renewed.Store(true)
		lane.leave(worn)
	}
}

// worn reports whether a link is to be replaced.
func (n *link) worn(now clock.Instant, dials bool) bool {
	times := 1
	if !dials {
		times = renewByOther
	}
	if now < clock.Instant(n.spared.Load()) {
		return false
	}
	return now.Sub(n.made) >= n.age*time.Duration(times) || n.records.Load() >= int64(renewRecords*times)
}

// lifetime is how old a new link may become.
func lifetime() time.Duration { return renewAge - rand.N(renewAge/4) }

// Read reads from the connection and counts: what is read at once is of one record.
func (n *link) Read(b []byte) (int, error) {
	n.records.Add(1)
	return n.conn.Read(b)
}

// Write writes to the connection and counts the records that it takes.
func (n *link) Write(b []byte) (int, error) {
	const record = 16 << 10
	n.records.Add(int64(1 + len(b)/record))
	return n.conn.Write(b)
}

// leaving reports whether no other frame is to be written to the link.
func (n *link) leaving() bool {
	return chans.Closed(n.left)
}

// leave makes the writer close its half of a link after the frame in hand. If the peer does not close its own, the
// link ends all the same.
func (l *lane) leave(n *link) {
	n.leaveOnce.Do(func() {
		close(n.left)
		go func() { // time.AfterFunc would retain a closed mesh, and its replica, until the timeout
			select {
			case <-time.After(l.peer.mesh.o.Network.Handshake):
				n.fail()
			case <-n.dead:
			}
		}()
	})
	l.rouse()
	signal(l.drain)
}

// closeHalf tells the peer that nothing more comes by the link.
func (n *link) closeHalf() {
	_ = n.conn.CloseWrite() // if that fails the peer knows already
	if tcp, ok := n.raw.(vnet.Stream); ok {
		_ = tcp.CloseWrite()
	}
	close(n.written)
}

// ended is told why nothing more can be read of a link. If the peer has closed its half it gets the rest of what is
// being written.
func (l *lane) ended(n *link, err error) {
	if errors.Is(err, io.EOF) {
		l.leave(n)
		select {
		case <-n.written:
		case <-n.dead:
		}
	}
	l.lost(n, err)
}

// depart ends the connection that is to be replaced by one whose handshake is done. A peer that does not read to its
// end may take three quarters of the time that ctx leaves: the rest is for the first words over the next connection.
func (l *lane) depart(ctx context.Context) {
	old := l.current()
	if old == nil || !l.peer.dials() {
		return
	}
	old.renewed.Store(true)
	l.leave(old)
	if end, ok := ctx.Deadline(); ok {
		defer time.AfterFunc(time.Until(end)*3/4, func() { old.fail() }).Stop()
	}
	<-old.dead
}
