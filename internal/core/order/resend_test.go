package order

import (
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// A replica that has installed a checkpoint holds no proposal and no votes for that ordinal, so it must not answer a
// request for them with an empty certificate.
func TestResendSkipsInstalledCheckpoint(t *testing.T) {
	t.Parallel()
	g := group.MustNew(1, 0)
	s := New(1, Config{Self: 1, Group: g, OrdinalWindow: 4, Ahead: 8, InFlight: 8})
	s.Jump(1, 4, make(wire.Vector, g.N()))
	s.Jump(1, 8, make(wire.Vector, g.N()))
	if s.Proves(8) {
		t.Error("the replica claims to have a proof for the checkpoint's ordinal")
	}
	next := signed(1, &wire.PrePrepare{View: 1, Ordinal: 9, Rows: rowsOf(g, 0)})
	s.ordered(s.slots.Make(9), next, nil, &effect.Output{})
	var out effect.Output
	s.Resend(2, 3, 9, 1<<20, &out)
	if len(out.Sends) != 1 || out.Sends[0].Msg.(*wire.Certificate).PrePrepare != next {
		t.Errorf("sent %+v, want only the certificate of ordinal 9", out.Sends)
	}
}
