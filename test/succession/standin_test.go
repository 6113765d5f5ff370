package succession

import (
	"bufio"
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	verifier "github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/quota"
	"github.com/primebft/prime/internal/sys/vnet"
)

// falseClaim is the statement of some machines that an abandoned change began an epoch.
type falseClaim struct {
	verifier.Evidence
	shape       changeShape // for messages
	last        config.Cluster
	by, correct []standIn
	transcript  *transcript // of the machines that make the claim; may be nil
}

// add appends a change and its roster.
func (c *falseClaim) add(before config.Cluster, d *reconfig.Document) {
	signed := c.sign(before, verifier.RosterAfter(d))
	c.Changes, c.Rosters, c.last = append(c.Changes, d), append(c.Rosters, signed), d.Change.Next
}

// sign has each machine sign twice, and adds invalid signatures for the other members.
func (c *falseClaim) sign(before config.Cluster, roster verifier.Roster) verifier.Signed {
	var keys []ed25519.PrivateKey
	for _, m := range c.by {
		keys = append(keys, m.key, m.key)
	}
	signed := roster.Sign(keys...)
	for _, r := range before.Replicas {
		if !signed.SignedBy(r.PublicKey) {
			forged := verifier.Signature{Key: [32]byte(r.PublicKey), Value: signed.Signatures[0].Value}
			signed.Signatures = append(signed.Signatures, forged)
		}
	}
	return signed
}

// idOf returns the ID of a machine in the claimed epoch, or 0.
func (c *falseClaim) idOf(m standIn) int {
	return verifier.MembersOf(&c.last).ID(m.key.Public().(ed25519.PublicKey))
}

// serveClaim makes the claim at the machines' addresses, until stop is called.
func (d *deployment) serveClaim(c *falseClaim) (stop func()) {
	rosters := slices.Concat(c.by[0].Rosters().Range(0, c.Rosters[0].Epoch-1), c.Rosters)
	dir := d.install(d.newPath("rosters"), dirFiles{verifier.File: rosters.Records()})
	store, err := verifier.OpenStore(dir, c.last.ID)
	if d.must(err); store.Count(0, c.last.Epoch) != len(rosters) {
		d.t.Fatal("the forged rosters cannot be served")
	}
	var machines []standIn
	for _, m := range c.by {
		m.cluster, m.changes, m.rosters, m.transcript = c.last, c.Changes, &store.Ledger, c.transcript
		m.state.Replica, m.state.Epoch, m.state.Config = max(1, c.idOf(m)), c.last.Epoch, c.last.Digest()
		machines = append(machines, m)
	}
	return d.serve(machines)
}

// standIn answers at a replica's client address with the replica's key, and says what the test chooses. Unlike a real
// replica, it also claims an epoch of which it is no member. It orders nothing.
type standIn struct {
	listed  config.Replica
	key     ed25519.PrivateKey
	cluster config.Cluster
	state   operator.State
	changes []*reconfig.Document
	rosters *verifier.Ledger

	transcript *transcript // may be nil
}

var errStandIn = errors.New("this machine only answers questions")

func (m standIn) State() operator.State                        { return m.state }
func (m standIn) Rosters() *verifier.Ledger                    { return cmp.Or(m.rosters, new(verifier.Ledger)) }
func (standIn) Vote(*reconfig.Document) (reconfig.Vote, error) { return reconfig.Vote{}, errStandIn }
func (standIn) Decide(context.Context, []byte) (uint64, error) { return 0, errStandIn }

func (m standIn) Admit(net.Conn, [32]byte) (operator.Admission, func(*bufio.Reader)) {
	return operator.Admission{Epoch: m.cluster.Epoch, Refused: errStandIn.Error()}, nil
}

func (m standIn) Chain(after uint32) []*reconfig.Document {
	return slices.DeleteFunc(slices.Clone(m.changes), func(d *reconfig.Document) bool { return d.Change.Epoch <= after })
}

func (m standIn) Find(digest [32]byte) *reconfig.Document {
	for _, d := range m.changes {
		if d.Digest() == digest {
			return d
		}
	}
	return nil
}

// serve runs machines until stop is called.
func (d *deployment) serve(machines []standIn) (stop func()) {
	ctx, cancel := context.WithCancel(d.t.Context())
	var accepting sync.WaitGroup
	for _, m := range machines {
		l, err := vnet.Listen("tcp", m.listed.ClientAddress)
		d.must(err)
		context.AfterFunc(ctx, func() { _ = l.Close() })
		certificate, err := clientwire.Certificate(m.key)
		d.must(err)
		settings, server := clientwire.ServerTLS(certificate), operator.NewServer(m.cluster)
		settings.NextProtos = []string{clientwire.OutcomeALPN, clientwire.OperatorALPN}
		accepting.Go(func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				context.AfterFunc(ctx, func() { _ = conn.Close() })
				go m.answer(ctx, tls.Server(conn, settings), server)
			}
		})
	}
	return func() { cancel(); accepting.Wait() }
}

func (m standIn) answer(ctx context.Context, conn *tls.Conn, server *operator.Server) {
	defer conn.Close()
	if conn.Handshake() != nil {
		return
	}
	if conn.ConnectionState().NegotiatedProtocol == clientwire.OperatorALPN {
		_ = server.Serve(recordedConn{conn, m.transcript}, m, quota.Party{}, ctx.Done())
		return
	}
	c := &m.cluster
	_, _ = conn.Write(clientwire.AppendWelcome(nil, clientwire.Welcome{Version: clientwire.Version, Cluster: c.ID,
		Epoch: c.Epoch, Replica: group.ID(m.state.Replica), Sizes: [2]uint8{uint8(c.F), uint8(c.K)},
		Auth: clientwire.AuthClient, Window: uint32(c.Limits.SessionWindow), UpdateBytes: uint32(c.Limits.UpdateBytes)}))
	now := uint64(time.Now().UnixMicro())
	_, _ = conn.Write(clientwire.AppendProgress(nil, clientwire.Progress{Time: now, Writes: true}))
	_, _ = io.Copy(io.Discard, conn)
}
