package reader

import (
	"context"
	"errors"
	"time"

	"github.com/primebft/prime/internal/rpc/operator"
)

// peer dials one replica for as long as the configuration has its address and key. It outlives epochs, so that one
// connection can both fetch a reconfiguration and enter the new epoch.
type peer struct {
	session *Session
	address operator.Address
	life    context.Context
	end     context.CancelFunc
	link    *link // of the current epoch; under the session's lock

	// expected is the epoch that the replica probably runs. It only decides which request is sent first.
	expected uint32
}

// peerAt returns the peer that the previous epoch has for an address, or a new one. The caller holds the lock.
func (s *Session) peerAt(address operator.Address, previous []*link) *peer {
	for _, l := range previous {
		if a := &l.peer.address; a.Clients == address.Clients && a.PublicKey.Equal(address.PublicKey) {
			return l.peer
		}
	}
	p := &peer{session: s, address: address}
	p.life, p.end = context.WithCancel(s.life)
	s.running.Go(p.run)
	return p
}

// current returns the peer's link. During an epoch change it waits for the new one, or for the end of the peer.
func (p *peer) current() *link {
	for {
		p.session.mu.Lock()
		l := p.link
		p.session.mu.Unlock()
		if l.epoch.life.Err() == nil || p.life.Err() != nil {
			return l
		}
		select {
		case <-l.epoch.replaced:
		case <-p.life.Done():
		}
	}
}

// run reconnects until the replica is removed or the session ends.
func (p *peer) run() {
	for pause := leastPause; p.life.Err() == nil; pause = min(2*pause, mostPause) {
		began := time.Now()
		l, admission, err := p.connect()
		if p.life.Err() != nil {
			return
		}
		if p.session.failed(l, admission, err); time.Since(began) > mostPause {
			pause = leastPause
		}
		if wait(l.epoch.life, pause); l.epoch.life.Err() != nil {
			pause = leastPause
		}
	}
}

// connect makes one connection, and returns why it ended, with the link that it belonged to by then.
func (p *peer) connect() (l *link, admission operator.Admission, err error) {
	c, err := p.address.Dial(p.life, p.session.o.Key)
	if err != nil {
		return p.current(), admission, err
	}
	defer c.Close()
	for {
		l = p.current()
		epoch := l.epoch.number
		if p.expected > epoch && p.advance(c, l) {
			continue
		}
		p.expected = 0
		ctx, cancel := context.WithTimeout(p.life, silence)
		admission, conn, in, err := c.Read(ctx, l.epoch.digest)
		if cancel(); err != nil {
			return l, admission, err
		}
		if admission.Refused == "" {
			p.expected = epoch + 1 // replicas close their readers' connections at the end of an epoch
			return l, admission, l.serve(conn, in)
		}
		p.expected, err = admission.Epoch, errors.New(admission.Refused)
		if p.session.failed(l, admission, err); admission.Epoch < epoch || !p.advance(c, l) {
			return l, admission, err
		}
	}
}

// advance asks the replica for the reconfiguration that ended the epoch of l, and waits for others to confirm it. It
// reports whether the session has left that epoch.
func (p *peer) advance(c *operator.Conn, l *link) bool {
	e := l.epoch
	if p.session.o.Member == nil && e.life.Err() == nil {
		ctx, cancel := context.WithTimeout(p.life, silence)
		chain, err := c.Next(ctx, e.after)
		if cancel(); err == nil && len(chain) > 0 {
			p.session.report(l, chain[0])
		}
	}
	return e.life.Err() != nil && p.life.Err() == nil
}
