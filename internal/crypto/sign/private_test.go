package sign

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// newPlain is a cluster whose private messages have no proof.
func newPlain(t *testing.T) *cluster {
	c := newCluster(t, 1, 0, Ed25519{}, func(m *Membership) { m.Plain = true })
	c.limits.Plain = true
	return c
}

// TestPrivateMessagesAreNotSigned: the rest of their batch is, and both are good.
func TestPrivateMessagesAreNotSigned(t *testing.T) {
	t.Parallel()
	c := newPlain(t)
	batch := c.sign(2, &wire.Ping{View: 1, Seq: 1}, c.request(1), &wire.Bound{View: 1, Nanos: 1}, c.request(2))
	for i, want := range []uint8{0, 2, 0, 2} {
		if e := batch[i]; e.Proof.Count != want {
			t.Errorf("the signature of the %s covers %d messages, want %d", e.Kind, e.Proof.Count, want)
		} else if err := c.verifier().Verify(e); err != nil {
			t.Errorf("the %s is refused: %v", e.Kind, err)
		}
	}
}

// TestPrivateMessagesComeFromTheirSender: nobody can speak for another replica, although there is no signature.
func TestPrivateMessagesComeFromTheirSender(t *testing.T) {
	t.Parallel()
	c := newPlain(t)
	p := c.pool(t, 1, 1<<20)
	said := c.one(2, &wire.Ping{View: 1, Seq: 1})
	for _, from := range []group.ID{3, 2} {
		p.Offer(from, wire.Timely, said.Raw)
	}
	got := collect(t, p, 1)
	stats := p.Stats()
	if got[0].Digest != said.Digest || stats[1].Accepted != 1 || stats[2].Accepted != 0 ||
		stats[2].Refused[Misdirected] != 1 {
		t.Errorf("r2 and r3 bring a message of r2: %+v and %+v", stats[1], stats[2])
	}
}

// TestOthersNeedTheirProof: a replica of a cluster in which everything is signed believes nothing else, and where
// private messages are not signed, all others are.
func TestOthersNeedTheirProof(t *testing.T) {
	t.Parallel()
	bare := func(c *cluster, m wire.Message) *wire.Envelope {
		e := c.draft(2, m)
		e.Finish(wire.Proof{})
		return e
	}
	all, plain := newCluster(t, 1, 0, Ed25519{}, nil), newPlain(t)
	for _, e := range []struct {
		by  *cluster
		env *wire.Envelope
	}{{all, bare(all, &wire.Fetch{})}, {plain, bare(plain, plain.request(1))}, {plain, bare(plain, &wire.Commit{})}} {
		if err := e.by.verifier().Verify(e.env); !errors.Is(err, Malformed) {
			t.Errorf("a %s without a proof: %v", e.env.Kind, err)
		}
	}
}

// TestLongPrivateMessage: what takes several turns to check is checked to its end, although nothing else comes.
func TestLongPrivateMessage(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 0, Ed25519{}, func(m *Membership) { m.Plain, m.ClientAuth = true, true })
	c.limits.Plain = true
	request := func(first uint64) *wire.Envelope {
		m := &wire.PreorderRequest{Seq: 1}
		for i := range uint64(2 * slice) {
			u := wire.Update{Client: clientID(testKey(100)), Seq: first + i}
			SignUpdate(Ed25519{}, testKey(100), c.keyring.Cluster(), &u)
			m.Updates = append(m.Updates, u)
		}
		return c.one(3, m)
	}
	synctest.Test(t, func(t *testing.T) { // the wait fails as soon as the pool is idle
		p := c.pool(t, 1, 1<<20)
		p.Offer(2, wire.Bounded, c.one(2, &wire.Evidence{First: request(1), Second: request(1000)}).Raw)
		collect(t, p, 1)
	})
}
