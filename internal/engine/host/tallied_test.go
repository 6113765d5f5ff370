package host

import (
	"slices"
	"testing"

	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestOnlyNewAcknowledgementsAreLogged sends large messages that contain one new acknowledgement.
func TestOnlyNewAcknowledgementsAreLogged(t *testing.T) {
	t.Parallel()
	id := wire.PreorderID{Origin: 2, Position: wire.Position{Incarnation: 1, Seq: 1}}
	want := []wire.AckPart{{ID: id, Digest: wire.Digest{7}, Certified: true}}
	cfg := newHost(t, rules.Newest, 0).cfg
	cfg.Core.Limits.Recon = true
	members := wire.HashIncarnations(1, cfg.Core.Incarnations)
	for _, m := range []wire.Message{
		&wire.PreorderAck{Incarnations: members, Parts: slices.Repeat(want, 512)},
		&wire.Parts{List: []wire.Part{{ID: id, Digest: wire.Digest{7}, Bytes: make([]byte, 1<<16)}}},
	} {
		var logged []byte
		cfg.Log.Seen = func(s *wal.Step) { logged = s.Input.Message.Raw }
		h, err := assemble(cfg)
		if err != nil {
			t.Fatal(err)
		}
		e := wire.NewEnvelope(wire.Header{Sender: 4, Epoch: 1, Incarnation: 1}, m)
		e.Finish(wire.Proof{Count: 1})
		h.Hear(ms, e, 4)
		if e, err = (wire.Limits{N: 4, AckParts: 1, Plain: true}).Decode(logged); err != nil {
			t.Fatalf("a %s is logged with %d bytes: %v", m.Kind(), len(logged), err)
		}
		if ack := e.Msg.(*wire.PreorderAck); e.Sender != 4 || ack.Incarnations != members || !slices.Equal(ack.Parts, want) {
			t.Errorf("a %s is logged as %+v of %s", m.Kind(), ack, e.Sender)
		}
	}
}
