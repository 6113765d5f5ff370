package node

import (
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/transport"
)

// impersonate connects the test as a replica that is not open. send signs a message and sends it to some replicas.
func (c *cluster) impersonate(id int, ring *sign.Keyring) (send func(m wire.Message, to ...int) *wire.Envelope) {
	c.tb.Helper()
	signer, err := sign.NewSigner(ring, sign.Ed25519{}, group.ID(id), c.config(id).Key)
	link := c.net.Endpoint(id)
	if err == nil {
		err = link.Start(func(int, transport.Class, []byte) {})
	}
	if err != nil {
		c.tb.Fatal(err)
	}
	c.tb.Cleanup(func() { link.Close() })
	return func(m wire.Message, to ...int) *wire.Envelope {
		e := wire.NewEnvelope(ring.Header(group.ID(id)), m)
		signer.Sign([]*wire.Envelope{e})
		for _, peer := range to {
			link.Send(peer, transport.Frame{Class: transport.Bounded, Source: id, Bytes: e.Raw})
		}
		return e
	}
}

// awaitExecuted waits until a replica has executed so many requests of an origin.
func (c *cluster) awaitExecuted(id, origin int, requests uint64) {
	c.tb.Helper()
	wait.For(c.tb, func() error {
		if l := c.nodes[id-1].Status().Lanes[origin-1]; l.Executed < requests {
			return fmt.Errorf("r%d has of r%d: %+v", id, origin, l)
		}
		return nil
	})
}

// TestInvalidDecisionsDoNotStallReplicas: r4 sends requests of invalid reconfiguration certificates and withholds the
// one before them. Then it sends SEGMENTs with others, which cost no verification, and r3 restarts. When r4 sends
// the missing request, no replica verifies a signature in its loop.
func TestInvalidDecisionsDoNotStallReplicas(t *testing.T) {
	vtime.Test(t, testInvalidDecisionsDoNotStallReplicas)
}

func testInvalidDecisionsDoNotStallReplicas(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, 1, 0, testcluster.Unsigned) // r4 invents a client
	for id := 1; id <= 3; id++ {
		c.open(id, echo, Options{})
	}
	ring := c.nodes[0].keyring
	send := c.impersonate(4, ring)
	c.runAll(1, 1, 2, 3)
	wrong, number := [64]byte(ed25519.Sign(c.config(4).Key, nil)), uint64(0)
	request := func(seq uint64, updates, voter int) *wire.PreorderRequest {
		m := &wire.PreorderRequest{Seq: seq}
		for range updates {
			d := reconfig.Decision{Epoch: c.nodes[0].cfg.Cluster.Epoch + 1, Until: reconfig.Forever,
				Votes: make([]reconfig.Vote, 3)}
			d.Votes[0], number = reconfig.Vote{Replica: voter, Signature: wrong}, number+1
			binary.LittleEndian.PutUint64(d.Change[:], number)
			m.Updates = append(m.Updates, wire.Update{Client: wire.ClientID{4}, Seq: number, Payload: d.Payload()})
		}
		return m
	}
	handled := func(id int, frames uint64) {
		wait.For(t, func() error {
			if s := c.nodes[id-1].pool.Stats()[3]; s.Accepted < frames || s.Bytes > 0 {
				return fmt.Errorf("r%d has of r4: %+v", id, s)
			}
			return nil
		})
	}
	const requests, segments = 4, 4
	for seq := range uint64(requests) {
		send(request(seq+2, 8, 1), 1, 2, 3)
	}
	for i := range uint64(segments) {
		inner := wire.SegmentRequest{Request: wire.NewEnvelope(ring.Header(4), request(1, 960, 0))}
		send(&wire.Segment{To: 1, Ordinals: []wire.SegmentOrdinal{{Eligible: make(wire.Vector, 4),
			Requests: []wire.SegmentRequest{inner}}}}, 2)
		handled(2, requests+i+1)
	}
	handled(3, requests)
	if err := c.nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	c.open(3, echo, Options{})
	c.runAll(1, 3)
	send(&wire.PreorderRequest{Seq: 1}, 1, 2, 3)
	for id := 1; id <= 3; id++ {
		c.awaitExecuted(id, 4, requests+1)
		if late := c.nodes[id-1].Ballot().Late(); late > 0 {
			t.Errorf("r%d has verified %d signatures in its loop", id, late)
		}
	}
}

// TestCertifiedRequestReachesTheVerifier: r1 gets a quorum of acknowledgements before their request, and then accepts
// the request without verifying its updates. Only a test that holds three keys can show that with a forged update.
func TestCertifiedRequestReachesTheVerifier(t *testing.T) {
	vtime.Test(t, testCertifiedRequestReachesTheVerifier)
}

func testCertifiedRequestReachesTheVerifier(t *testing.T) {
	c := newCluster(t, 1, 0, func(c *config.Cluster, _ *config.Node) { c.AnyClient = true })
	n := c.open(1, echo, Options{})
	var peers []func(wire.Message, ...int) *wire.Envelope
	for id := 2; id <= 4; id++ {
		peers = append(peers, c.impersonate(id, n.keyring))
	}
	request := peers[0](&wire.PreorderRequest{Seq: 1,
		Updates: []wire.Update{{Client: wire.ClientID{4}, Seq: 1, Sig: wire.Signature{2}}}})
	if n.verifier.Verify(request) == nil {
		t.Fatal("a forged update is accepted without a certificate")
	}
	id := wire.PreorderID{Origin: 2, Position: wire.Position{Incarnation: 1, Seq: 1}}
	ack := &wire.PreorderAck{Incarnations: wire.HashIncarnations(n.cfg.Cluster.Epoch, []uint32{1, 1, 1, 1}),
		Parts: []wire.AckPart{{ID: id, Digest: request.Digest}}}
	wait.For(t, func() error {
		for _, send := range peers {
			send(ack, 1)
		}
		if err := n.verifier.Verify(request); err != nil {
			return err
		}
		return nil
	})
}
