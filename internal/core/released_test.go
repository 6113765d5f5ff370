package core

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestReleasedVerdicts: the same evidence, checkpoints and catch-up segments are accepted as in release 4, which
// computed the digest, and messages are kept for as many views. A write-ahead log has to replay with the same verdicts.
func TestReleasedVerdicts(t *testing.T) {
	t.Parallel()
	const want = "f454394e7b0eefc975bc6db3ddbf50cd14aa3109b516c4f235dea447064539a1"
	source, sum := rand.NewPCG(1, 2), sha256.New()
	around := func(n uint64) uint64 { return []uint64{n - 1, n, n, n, n, n, n, n + 1}[source.Uint64()%8] }
	vector := func() wire.Vector { return wire.Vector{{Incarnation: uint32(around(2)), Seq: around(around(4))}} }
	message := func(kind int) *wire.Envelope {
		m := []wire.Message{
			&wire.PreorderRequest{Seq: around(4)},
			&wire.Summary{Number: around(2), Vector: append(vector(), vector()...)},
			&wire.PrePrepare{View: around(2), Ordinal: around(2)},
			&wire.Replay{Proof: wire.StateProof{Resolution: wire.Resolution{View: around(2), Base: around(2)}}},
			&wire.Report{View: around(2)}, &wire.Checkpoint{Ordinal: around(2)}, &wire.Commit{},
		}[kind%7]
		return &wire.Envelope{Msg: m, Digest: wire.Digest{byte(source.Uint64() % 4)}, Header: wire.Header{Kind: m.Kind(),
			Sender: group.ID(max(1, around(1))), Epoch: uint32(around(2)), Incarnation: uint32(around(2))}}
	}
	r := &Replica{cfg: Config{Incarnations: []uint32{2}}, vector: wire.Vector{{Incarnation: 2, Seq: 3}}, time: 5}
	fmt.Fprintln(sum, maxAhead)
	for i := range 5000 {
		o := wire.SegmentOrdinal{Time: int64(around(5)), Eligible: vector()}
		for range around(1) {
			o.Requests = append(o.Requests, wire.SegmentRequest{Request: message(0)})
		}
		fmt.Fprintln(sum, r.fits(&o), r.follows(&effect.State{Time: o.Time, Vector: o.Eligible}),
			Culprit(&wire.Evidence{First: message(i), Second: message(i)}))
	}
	if got := fmt.Sprintf("%x", sum.Sum(nil)); got != want {
		t.Errorf("the verdicts have the digest %s, want %s", got, want)
	}
}
