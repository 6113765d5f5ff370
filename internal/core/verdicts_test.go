package core_test

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestExecutionVerifiesNoVotes: r4 sends requests of invalid reconfiguration certificates, each with a wrong signature.
// They are examined when they arrive. Before they are ordered r4 brings many others, which cost no verification. The
// step that executes the requests must verify nothing.
func TestExecutionVerifiesNoVotes(t *testing.T) {
	t.Parallel()
	cluster := config.Cluster{F: 1, Epoch: 1}
	key := func(id int) ed25519.PrivateKey { return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(id)}, 32)) }
	for id := 1; id <= 4; id++ {
		cluster.Replicas = append(cluster.Replicas, config.Replica{ID: id, PublicKey: key(id).Public().(ed25519.PublicKey)})
	}
	wrong, number := [64]byte(ed25519.Sign(key(4), nil)), uint64(0)
	invalid := func(voter int) *wire.Update {
		d := reconfig.Decision{Epoch: 2, Until: time.Unix(1<<32, 0), Votes: make([]reconfig.Vote, 3)}
		d.Votes[0], number = reconfig.Vote{Replica: voter, Signature: wrong}, number+1
		binary.LittleEndian.PutUint64(d.Change[:], number)
		return &wire.Update{Client: wire.ClientID{4}, Seq: number, Payload: d.Payload()}
	}
	ballot, err := reconfig.NewBallot(cluster)
	if err != nil {
		t.Fatal(err)
	}
	c := newClaim(t, "group f=1")
	r, _ := core.New(c.configs[2])
	asked := 0
	r.EndBy(func(u *wire.Update, ordered int64) bool { // as package host sets it
		asked++
		_, ok := ballot.Ends(u, ordered)
		return ok
	})
	step := func(from group.ID, m wire.Message) *wire.Envelope {
		e := c.sign(from, m)
		r.Step(1, core.Input{Message: e}, new(effect.Output))
		return e
	}
	ack, last := &wire.PreorderAck{Incarnations: c.membership()}, wire.Position{Incarnation: 1}
	for last.Seq < 4 {
		last.Seq++
		m := &wire.PreorderRequest{Seq: last.Seq}
		for range 8 {
			u := invalid(1)
			ballot.Examine(u) // as package sign does for all that a peer brings
			m.Updates = append(m.Updates, *u)
		}
		id := wire.PreorderID{Origin: 4, Position: last}
		ack.Parts = append(ack.Parts, wire.AckPart{ID: id, Digest: step(4, m).Digest})
	}
	for range 2 << 16 {
		ballot.Examine(invalid(0))
	}
	proposal := c.proposal(1, 1)
	for _, id := range []group.ID{1, 2, 4} {
		step(id, ack)
		proposal.Rows[id.Index()] = c.sign(id, &wire.Summary{Number: 1, Vector: wire.Vector{{}, {}, {}, last}})
	}
	vote := c.votes(step(1, proposal))
	for _, id := range []group.ID{1, 2, 4} {
		step(id, &wire.Commit{Vote: vote})
	}
	if asked != 4*8 || ballot.Late() > 0 {
		t.Errorf("%d of %d updates are executed, with %d verifications", asked, 4*8, ballot.Late())
	}
}
