package mesh

import (
	"bytes"
	"net/netip"
	"reflect"
	"testing"

	"github.com/primebft/prime/internal/net/datagram"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/internal/seal"
)

// TestCostOfEveryKind: a datagram that is not new and authentic is counted, allocates nothing, and is not answered,
// although its body asks for an answer. Every field of Discards needs a row. docs/internals/limits.md has the
// table.
func TestCostOfEveryKind(t *testing.T) {
	m, err := New(newCluster(t, 2).options(1)) // not started: it has no socket and no goroutine
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	peer, other := netip.MustParseAddrPort("127.0.0.1:1"), netip.MustParseAddrPort("127.0.0.2:1")
	m.gate.configure(map[netip.Addr]int{peer.Addr(): 1}, 1)
	s, exported := &session{lane: m.peers[2].lane(transport.Timely)}, make([]byte, seal.SecretSize)
	s.prepare(0, exported)
	m.sessions.add(s)
	sealer, _ := seal.New(0, exported, seal.Lane{Class: transport.Timely}, 2, 1)
	ping, body := append([]byte{2}, make([]byte, 8)...), make([]byte, 0, datagram.Payload)
	flipped := func(at int) []byte {
		packet := sealer.Seal(0, nil, ping)
		packet[at] ^= 0x80
		return packet
	}
	s.link.Next(0, nil, false) // its own first probe
	genuine := sealer.Seal(0, nil, ping)
	if m.receive(bytes.Clone(genuine), peer, body); len(s.link.Next(0, nil, false)) == 0 {
		t.Fatal("a genuine probe is not answered")
	}
	rows := map[string]struct {
		packet []byte
		from   netip.AddrPort
	}{
		"Strangers": {sealer.Seal(0, nil, ping), other},
		"Malformed": {flipped(0), peer},
		"Unknown":   {flipped(1), peer},
		"Forged":    {flipped(seal.HeaderSize), peer},
		"Replayed":  {genuine, peer},
	}
	for _, kind := range reflect.VisibleFields(reflect.TypeFor[Discards]()) {
		row, ok := rows[kind.Name]
		if !ok {
			t.Errorf("%s has no row", kind.Name)
			continue
		}
		const runs = 100
		allocations := testing.AllocsPerRun(runs, func() { m.receive(row.packet, row.from, body) })
		counted, reply := reflect.ValueOf(m.Discards()).FieldByName(kind.Name).Uint(), s.link.Next(0, nil, false)
		if allocations != 0 || len(reply) != 0 || counted != runs+1 {
			t.Errorf("%s: %v allocations, a reply of %d bytes, counted %d times", kind.Name, allocations, len(reply),
				counted)
		}
	}
}
