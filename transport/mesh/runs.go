package mesh

import (
	"bytes"
	"errors"
	"syscall"
	"time"
)

// A large frame is many datagrams, and each call of the system costs more than a datagram's way through it. So those
// that follow each other on one way leave in one call, if the system can cut them apart, and come in in one.

// runBytes is how much memory datagrams are read into: the system puts no more together.
const runBytes = 64 << 10

// controlBytes is room for what the system says of them.
const controlBytes = 64

// sameWay is how many of the datagrams can leave in one call: they go from one place to one other, and all but the last
// have the same length.
func sameWay(out []outgoing) int {
	first, n := &out[0], 1
	for n < len(out) && len(out[n-1].packet) == len(first.packet) && len(out[n].packet) <= len(first.packet) &&
		out[n].to == first.to && bytes.Equal(out[n].from, first.from) {
		n++
	}
	return n
}

// leave gives datagrams to the system.
func (w *pump) leave(out []outgoing) {
	m := w.lane.peer.mesh
	for len(out) > 0 {
		n := 1
		if out[0].joins && m.sockets.joins && !m.apart.Load() {
			n = sameWay(out)
		}
		if n == 1 || !w.join(out[:n]) {
			for i := range out[:n] {
				m.put(w.lane, out[i])
			}
		}
		out = out[n:]
	}
}

// join gives datagrams that go the same way to the system in one call; false if it has taken none. They
// follow each other in the pump's memory.
func (w *pump) join(run []outgoing) bool {
	m := w.lane.peer.mesh
	size := 0
	for i := range run {
		size += len(run[i].packet)
	}
	joined, control := run[0].packet[:size], appendLength(run[0].from, len(run[0].packet))
	s := w.lane.socketFor(run[0].to)
	if writeDirectly(s.raw, joined, control, run[0].to) {
		return true
	}
	defer w.lane.timeWrite(time.Now())
	_, _, err := s.conn.WriteMsgUDPAddrPort(joined, control, run[0].to)
	if errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EINVAL) {
		m.apart.Store(true) // this way has a device that cannot do it
	}
	return err == nil
}

// split calls each with every datagram of those that came in together.
func split(together []byte, length int, each func([]byte)) {
	if length <= 0 {
		length = max(1, len(together))
	}
	for len(together) > length {
		each(together[:length])
		together = together[length:]
	}
	each(together)
}

// tellApart says, once, that datagrams leave one by one because joined ones get lost. The caller holds mu.
func (p *peer) tellApart() {
	was := p.apart
	if p.apart = p.shared.LosesJoined(); p.apart && !was {
		p.mesh.warn(p.ID, "batched datagrams (UDP segmentation offload) were lost while single ones arrived; "+
			"sending them one by one for an hour, which costs CPU time; if this recurs without a network outage, "+
			"upgrade the kernel (Linux 7.0 to 7.1.4 loses them with some network cards)")
	}
}
