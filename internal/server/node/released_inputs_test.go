package node

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core/order"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

const (
	recordedOrdinals = 100
	recordedStart    = int64(1_700_000_000 * time.Second) // first agreed timestamp other than 0
	recordedReplica  = group.ID(4)                        // receives the inputs; never the leader
)

func recordedKey(id int) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(id)}, ed25519.SeedSize))
}

// recordedClusters returns the configurations that the stored inputs of a protocol version belong to. Their limits are
// small, so that the inputs reach them. The values of a released version must not change.
func recordedClusters(version int) []config.Cluster {
	all := []config.Cluster{
		{Epoch: 1, F: 1},
		{Epoch: 3, F: 1, K: 1, NoReplicaUpdates: feature.NoReplicaUpdates.In(version)},
	}
	for i := range all {
		c := &all[i]
		c.ID, c.Rules, c.AnyClient = [32]byte{1}, version, true
		c.Limits = config.Limits{UpdateBytes: 4096, RequestBytes: 16384, RequestUpdates: 8, InFlight: 4, Sessions: 8,
			SessionWindow: 64, OrdinalWindow: 8 + 16*i, History: 256, CheckpointOrdinals: 7, CheckpointBytes: 8000}
		for id := 1; id <= group.MustNew(c.F, c.K).N(); id++ {
			key := recordedKey(id).Public().(ed25519.PublicKey)
			c.Replicas = append(c.Replicas, config.Replica{ID: id, PublicKey: key})
		}
	}
	return all
}

// recordedChange is the reconfiguration that ends the epoch. It shrinks the table of sessions.
type recordedChange struct{ running config.Cluster }

// Find implements host.Changes.
func (r recordedChange) Find([32]byte) *reconfig.Document {
	next := r.running
	next.Epoch, next.Limits.Sessions = next.Epoch+1, 3
	return &reconfig.Document{Change: reconfig.Change{Cluster: next.ID, Epoch: next.Epoch, Before: r.running.Digest(),
		Next: next, Until: reconfig.Forever}}
}

// inputGenerator plays all peers of recordedReplica. They are a quorum, so they need none of its votes.
type inputGenerator struct {
	t        *testing.T
	cluster  config.Cluster
	shared   *host.Shared
	peers    []group.ID
	rng      *rand.Rand
	vote     wire.Vote   // for the current ordinal
	time     int64       // of the peers' clocks, roughly
	sent     wire.Vector // last request of each origin
	eligible wire.Vector
	numbers  [12]uint64 // last sequence number of each client
	messages [][]byte
}

// generateInputs returns the encoded messages of a whole epoch.
func generateInputs(t *testing.T, c config.Cluster) [][]byte {
	shared, h := recordedHost(t, c, 0)
	n := shared.Group().N()
	g := &inputGenerator{t: t, cluster: c, shared: shared, rng: rand.New(rand.NewPCG(uint64(c.Rules), uint64(n))),
		peers: slices.Collect(shared.Group().Others(recordedReplica).All()),
		sent:  make(wire.Vector, n), eligible: make(wire.Vector, n)}
	g.vote.View = h.Core().Status().View
	g.vote.Incarnations = wire.HashIncarnations(c.Epoch, slices.Repeat([]uint32{1}, n))
	for range 2 { // transfer points at time 0
		g.preorder(g.request(1, 0, wire.Update{}))
		g.commit(g.proposal(false))
	}
	for g.time = recordedStart; g.vote.Ordinal < recordedOrdinals-2; {
		g.randomOrdinal()
	}
	// The first certificate has expired. The second ends the epoch.
	for i, until := range []time.Time{time.Unix(0, recordedStart), reconfig.Forever} {
		u := wire.Update{Client: wire.ClientID{0xff}, Seq: uint64(g.time/1000) + uint64(i)}
		if c.Rules > config.ReleaseRules { // under version 1, the end of an epoch also depends on the peers' checkpoints
			u.Payload = g.certificate(until)
		}
		g.preorder(g.request(1, 0, u))
		g.commit(g.proposal(false))
	}
	return g.messages
}

func (g *inputGenerator) randomOrdinal() {
	g.time += int64(g.rng.IntN(3)) * int64(time.Second)
	if g.vote.Ordinal%32 == 1 {
		g.time += int64(time.Hour)
	}
	if g.vote.Ordinal == recordedOrdinals-3 { // leaves room in the table of sessions for the certificates
		g.commit(g.proposal(false))
		return
	}
	for range g.rng.IntN(4) {
		g.preorder(g.request(g.peers[g.rng.IntN(len(g.peers))], 0, g.updates()...))
	}
	if g.vote.Ordinal/32 == 1 { // checkpoint requests come faster than they take effect
		g.preorder(g.request(1, 0, wire.Update{Client: wire.ClientID(g.cluster.Replicas[1].PublicKey),
			Seq:     uint64(recordedStart+int64(time.Hour))/1000 + 100e6 + g.vote.Ordinal,
			Payload: []byte(host.CheckpointRequest)}))
	}
	full := g.vote.Ordinal == 20 // r1's inlined request is the first beyond limits.in_flight
	for full && g.sent[0].Seq < g.eligible[0].Seq+uint64(g.cluster.Limits.InFlight) {
		g.preorder(g.request(1, 0, g.updates()...))
	}
	offers := feature.Offers.In(g.cluster.Rules) && (full || g.rng.IntN(3) == 0)
	p := g.proposal(!offers)
	if offers {
		for _, id := range g.peers[:2] {
			updates := g.updates()
			if g.rng.IntN(4) == 0 { // has no effect in an inlined request
				updates[0] = wire.Update{Client: wire.ClientID{1}, Seq: uint64(g.time / 1000),
					Payload: g.certificate(reconfig.Forever)}
			}
			p.Offers = append(p.Offers, g.request(id, g.time, updates...))
			p.Clocks = append(p.Clocks, g.sign(id, &wire.Clock{Time: g.clock()}))
		}
	}
	g.commit(p)
}

func (g *inputGenerator) clock() int64 {
	return g.time + min(g.time, int64(g.rng.IntN(3))*int64(time.Second))
}

func (g *inputGenerator) updates() []wire.Update {
	all := make([]wire.Update, 1+g.rng.IntN(6))
	for i := range all {
		client, now := g.rng.IntN(len(g.numbers)), uint64(g.time/1000)
		last := &g.numbers[client]
		u := wire.Update{Client: wire.ClientID{byte(client + 1)}, Payload: fmt.Append(nil, g.rng.IntN(100))}
		switch g.rng.IntN(16) {
		case 0, 1:
			u = wire.Update{} // a transfer point
		case 2:
			u.Seq = max(*last, 4) - g.rng.Uint64N(3) // a duplicate, or one that fills a gap
		case 3:
			u.Seq = now + []uint64{10, 11, 12, 600, 601, 602}[g.rng.IntN(6)]*1e6 // around session.Grace and Ahead
		case 4:
			u.Client, u.Seq = wire.ClientID(g.cluster.Replicas[0].PublicKey), now
			u.Payload = []byte([]string{host.CheckpointRequest, host.CheckpointRequest, "update"}[g.rng.IntN(3)])
		case 5:
			u.Seq, u.Payload = now, []byte([]string{host.CheckpointRequest, host.Filler}[g.rng.IntN(2)])
		case 6:
			u.Seq, u.Payload = now-g.rng.Uint64N(20)*1e6, make([]byte, 2000)
		case 7, 8, 9, 10:
			*last = now
			fallthrough
		default:
			*last += 1 + g.rng.Uint64N(4)/3
			u.Seq = *last
		}
		all[i] = u
	}
	return all
}

func (g *inputGenerator) certificate(until time.Time) []byte {
	d := recordedChange{g.cluster}.Find([32]byte{})
	d.Change.Until = until
	var votes []reconfig.Vote
	for _, id := range g.peers {
		votes = append(votes, reconfig.NewVote(recordedKey(int(id)), g.cluster, int(id), d))
	}
	decision, err := reconfig.NewDecision(g.cluster, d, votes)
	if err != nil {
		g.t.Fatal(err)
	}
	return decision.Payload()
}

// sign leaves the signature empty, because signatures are verified before a message reaches the host.
func (g *inputGenerator) sign(from group.ID, m wire.Message) *wire.Envelope {
	e := wire.NewEnvelope(g.shared.Header(from), m)
	e.Finish(wire.Proof{Count: 1})
	return e
}

func (g *inputGenerator) request(origin group.ID, notBefore int64, updates ...wire.Update) *wire.Envelope {
	last := &g.sent[origin.Index()]
	*last = wire.Position{Incarnation: 1, Seq: last.Seq + 1}
	return g.sign(origin, &wire.PreorderRequest{Seq: last.Seq, Updates: updates, NotBefore: notBefore})
}

// send adds a message, and the vote of every peer for it.
func (g *inputGenerator) send(e *wire.Envelope, vote wire.Message) {
	g.messages = append(g.messages, e.Raw)
	for _, id := range g.peers {
		g.messages = append(g.messages, g.sign(id, vote).Raw)
	}
}

func (g *inputGenerator) preorder(e *wire.Envelope) {
	part := wire.AckPart{ID: wire.PreorderID{Origin: e.Sender, Position: g.sent[e.Sender.Index()]}, Digest: e.Digest}
	g.send(e, &wire.PreorderAck{Incarnations: g.vote.Incarnations, Parts: []wire.AckPart{part}})
}

// proposal returns the next proposal. With lag, some summaries lack the latest request of an origin.
func (g *inputGenerator) proposal(lag bool) *wire.PrePrepare {
	g.vote.Ordinal++
	p := &wire.PrePrepare{View: g.vote.View, Ordinal: g.vote.Ordinal, Incarnations: g.vote.Incarnations,
		Base: g.eligible, Rows: make(wire.Rows, len(g.sent))}
	lag = lag && p.Ordinal%2 == 0 // the summaries before were complete, so none goes back
	for _, id := range g.peers {
		vector := slices.Clone(g.sent)
		for i := range vector {
			if lag && vector[i].Seq > max(1, g.eligible[i].Seq) && g.rng.IntN(4) == 0 {
				vector[i].Seq--
			}
		}
		p.Rows[id.Index()] = g.sign(id, &wire.Summary{Number: p.Ordinal, Time: g.clock(), Vector: vector})
	}
	return p
}

func (g *inputGenerator) commit(p *wire.PrePrepare) {
	e := g.sign(g.shared.Group().Leader(p.View), p)
	g.vote.Proposal = e.Digest
	g.send(e, &wire.Commit{Vote: g.vote})
	g.eligible = order.Extend(g.shared.Group(), g.cluster.Limits.InFlight, g.eligible, p).Eligible
	for _, offer := range p.Offers {
		if i := offer.Sender.Index(); g.eligible[i] != g.sent[i] { // beyond limits.in_flight
			g.preorder(offer)
		}
	}
}
