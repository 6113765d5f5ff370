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
	s.Jump(1, 8, make(wire.Vector, g.N()))
	var out effect.Output
	if bytes := s.Resend(2, 7, 8, 1<<20, &out); bytes != 0 || len(out.Sends) != 0 {
		t.Errorf("sent %d bytes of proofs in %+v, want nothing", bytes, out.Sends)
	}
}
