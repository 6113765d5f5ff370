package fronts

import (
	"net"
	"sync"
)

// way is the network between one front and all replicas.
type way struct {
	mu    sync.Mutex
	cut   bool
	open  chan struct{} // closed while it is not cut
	conns []net.Conn
}

func newWay() *way {
	w := &way{open: make(chan struct{})}
	close(w.open)
	return w
}

func (w *way) isOpen() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.cut
}

func (w *way) set(open bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case open && w.cut:
		close(w.open)
	case !open && !w.cut:
		for _, c := range w.conns {
			_ = c.Close() // the replica may have done so
		}
		w.open, w.conns = make(chan struct{}), nil
	}
	w.cut = !open
}

// enter takes note of a connection, and says when it may go on.
func (w *way) enter(c net.Conn) <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conns = append(w.conns, c)
	return w.open
}

// ports is a replica's listener for clients. It has a port for each front, to tell whose a connection is.
type ports struct {
	net.Listener // has the address that the cluster knows, which nobody dials
	ofFronts     []net.Listener
	accepted     chan net.Conn
	closed       chan struct{}
	closing      sync.Once
}

func (p *ports) add(l net.Listener, w *way) {
	p.ofFronts = append(p.ofFronts, l)
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			select {
			case <-w.enter(c):
			case <-p.closed:
			}
			select {
			case p.accepted <- c:
			case <-p.closed:
				_ = c.Close() // nothing was sent
			}
		}
	}()
}

func (p *ports) Accept() (net.Conn, error) {
	select {
	case c := <-p.accepted:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *ports) Close() error {
	p.closing.Do(func() { close(p.closed) })
	for _, l := range p.ofFronts {
		_ = l.Close() // it fails only the second time
	}
	return p.Listener.Close()
}
