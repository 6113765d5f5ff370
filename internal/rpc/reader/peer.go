package reader

import (
	"context"
	"errors"
	"time"

	"github.com/primebft/prime/internal/rpc/operator"
)

// peer dials one address for as long as the configuration has it. It outlives epochs, and so does its connection,
// unless the replica's key changes: between two epochs that is idle, and the search for the later one uses it.
type peer struct {
	session *Session
	life    context.Context
	end     context.CancelFunc
	link    *link // of the current epoch; under the session's lock
}

// peerAt returns the peer that the previous epoch has for an address, or a new one. The caller holds the lock.
func (s *Session) peerAt(address string, previous []*link) *peer {
	for _, l := range previous {
		if l.address.Clients == address {
			return l.peer
		}
	}
	p := &peer{session: s}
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
	s, dialed := p.session, p.current()
	c, err := dialed.address.Dial(p.life, s.o.Key)
	if err != nil {
		return dialed, admission, err
	}
	defer c.Close()
	for pause := leastPause; p.life.Err() == nil; {
		l = p.current()
		if !l.address.PublicKey.Equal(dialed.address.PublicKey) {
			return dialed, admission, errLeft
		}
		admission, err = p.read(c, l)
		otherEpoch := admission.Refused != "" && admission.Epoch != l.epoch.number
		if idle := err == errLeft || otherEpoch; !idle || s.o.Member != nil {
			break
		}
		if err == errLeft {
			s.pool.Add(c)
		}
		s.failed(l, admission, err)
		if err == errLeft || admission.Epoch > l.epoch.number {
			wait(l.epoch.life, 2*mostPause) // for the search
			pause = leastPause
		} else {
			wait(l.epoch.life, pause) // for the replica
			pause = min(2*pause, mostPause)
		}
	}
	return l, admission, err
}

// read asks to be admitted in a link's epoch, and returns when the replica has refused or that session has ended.
func (p *peer) read(c *operator.Conn, l *link) (operator.Admission, error) {
	ctx, cancel := context.WithTimeout(p.life, silence)
	admission, conn, in, err := c.Read(ctx, l.epoch.digest)
	cancel()
	switch {
	case err != nil:
		return admission, err
	case admission.Refused != "":
		return admission, errors.New(admission.Refused)
	case admission.Leaves:
		p.session.pool.Track(c)
	}
	return admission, l.serve(conn, in)
}
