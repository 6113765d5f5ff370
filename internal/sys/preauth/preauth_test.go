package preauth

import (
	"fmt"
	"net"
	"testing"
	"unicode"
)

type fakeConn struct {
	net.Conn
	from   string
	closed bool
}

func (c *fakeConn) RemoteAddr() net.Addr {
	a, _ := net.ResolveTCPAddr("tcp", c.from)
	return a
}
func (c *fakeConn) Close() error { c.closed = true; return nil }

// TestWhoGivesWay: the oldest of the address that has most, but while somebody has said nothing nobody who has.
func TestWhoGivesWay(t *testing.T) {
	t.Parallel()
	p := List{Limit: 4}
	var all []*fakeConn
	add := func(from string) *Conn {
		c := &fakeConn{from: from}
		all = append(all, c)
		h, _ := p.Add(c)
		return h
	}
	add("10.0.0.1:1")              // 0
	add("[2001:db8::1]:1")         // 1
	h := add("[2001:db8::ffff]:2") // 2: the same machine, as far as one can tell
	add("[::ffff:10.0.0.2]:1")     // 3
	add("10.0.0.2:7")              // 4 pushes out 1
	add("10.0.0.3:1")              // 5 pushes out 3
	p.Remove(h)                    //
	add("10.0.0.4:1")              // 6
	add("10.0.0.5:1")              // 7: all differ; pushes out 0
	want := map[int]bool{1: true, 3: true, 0: true}
	for i, c := range all {
		if c.closed != want[i] {
			t.Errorf("connection %d from %s: closed %v", i, c.from, c.closed)
		}
	}
	for _, h := range p.conns[:3] {
		h.Spoke.Store(true)
	}
	add("10.0.0.9:1") // 8 pushes out 7, which is the only silent one
	add("10.0.0.9:2") // 9 pushes out 8
	if !all[7].closed || !all[8].closed || all[4].closed {
		t.Error("silent connections did not give way")
	}
	p.Close()
	if _, evicted := p.Add(&fakeConn{from: "10.0.0.9:1"}); evicted || p.Len() != 4 {
		t.Errorf("added after close")
	}
}

func TestShareProtectsOtherAddresses(t *testing.T) {
	// Each letter is a connection from that address, in upper case if it has spoken.
	for conns, want := range map[string]int{"AAAAAb": 0, "bAAAAa": 1, "AAAAAa": 0, "bcdAAA": 3, "AAbcde": 2} {
		p := List{Limit: 6, Share: 3}
		for _, c := range conns {
			h, _ := p.Add(&fakeConn{from: fmt.Sprintf("10.0.0.%d:1", unicode.ToLower(c))})
			h.Spoke.Store(unicode.IsUpper(c))
		}
		if got := p.victim(); got != want {
			t.Errorf("%s: connection %d is evicted, want %d", conns, got, want)
		}
	}
}
