package succession_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/sim/vtime"
)

// timeline is a generated history, and the peers that answer at its addresses. It implements succession.Dialer.
type timeline struct {
	t         *testing.T
	anchor    config.Cluster
	current   config.Cluster
	operators reconfig.Operators
	keys      map[string]ed25519.PrivateKey // by public key
	documents []*reconfig.Document
	ledger    succession.Ledger
	peers     map[string]*fakePeer
}

func onTimeline(t *testing.T, name string, test func(*timeline)) {
	t.Run(name, func(t *testing.T) {
		vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
			h := &timeline{t: t, keys: map[string]ed25519.PrivateKey{}, peers: map[string]*fakePeer{}}
			h.operators = reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{h.newKey()}}
			h.anchor = config.Cluster{Name: "test", ID: [32]byte{1}, Epoch: 1, Rules: config.NewestRules,
				Auth: config.AuthReplica, Verification: config.VerificationRule, Limits: config.DefaultLimits()}
			h.grow(&h.anchor, 1)
			h.current = h.anchor
			test(h)
		})
	})
}

func (h *timeline) newKey() ed25519.PublicKey {
	seed := sha256.Sum256(fmt.Append(nil, len(h.keys)))
	key := ed25519.NewKeyFromSeed(seed[:])
	h.keys[string(key[32:])] = key
	return ed25519.PublicKey(key[32:])
}

func (h *timeline) grow(c *config.Cluster, f int) {
	for c.F = f; len(c.Replicas) < 3*f+1; {
		r := config.Addresses(len(c.Replicas)+1, config.BasePort, config.Host{Host: "127.0.0.1"})
		r.PublicKey = h.newKey()
		c.Replicas = append(c.Replicas, r)
	}
}

func (h *timeline) begin(d *reconfig.Document, err error) {
	if err != nil {
		h.t.Fatal(err)
	}
	var keys []ed25519.PrivateKey
	for _, r := range h.current.Replicas {
		keys = append(keys, h.keys[string(r.PublicKey)])
	}
	if d.ByOperators() {
		d.Sign(h.keys[string(h.operators.Keys[0])])
	}
	h.ledger.Enter(succession.RosterOf(&h.current), succession.RosterAfter(d), keys...)
	h.current, h.documents = d.Change.Next, append(h.documents, d)
}

func (h *timeline) rotate(ids ...int) {
	for _, id := range ids {
		identity := h.keys[string(h.current.Replicas[id-1].Permanent())]
		h.begin(reconfig.NewRenewal(h.current, h.operators, id, h.newKey(),
			func(statement []byte) ([]byte, error) { return ed25519.Sign(identity, statement), nil }))
	}
}

func (h *timeline) change(edit func(*reconfig.Change)) {
	c := reconfig.Change{Cluster: h.current.ID, Epoch: h.current.Epoch + 1, Before: h.current.Digest(), Next: h.current,
		Until: time.Now(), Operators: h.operators}
	c.Next.Epoch, c.Next.Replicas = c.Epoch, slices.Clone(c.Next.Replicas)
	edit(&c)
	h.begin(reconfig.NewDocument(c))
}

func moreSessions(c *reconfig.Change) { c.Next.Limits.Sessions++ }

// serve starts replicas in the current epoch, and returns the last one.
func (h *timeline) serve(ids ...int) (p *fakePeer) {
	for _, id := range ids {
		r := h.current.Replicas[id-1]
		p = &fakePeer{key: r.PublicKey, documents: h.documents, ledger: &h.ledger}
		if n := len(h.documents); n > 0 {
			p.statement, p.text = succession.StatementOf(h.current, h.documents[n-1])
		}
		h.peers[r.ClientAddress] = p
	}
	return p
}

func (h *timeline) eachPeer(edit func(*fakePeer)) {
	for _, p := range h.peers {
		edit(p)
	}
}

func withoutRosters(p *fakePeer)   { p.ledger = new(succession.Ledger) }
func withoutDocuments(p *fakePeer) { p.documents = nil }

func (h *timeline) search() succession.Search { return succession.Search{Dialer: h, Anchor: h.anchor} }

func (h *timeline) wantCurrent(s succession.Search) {
	h.t.Helper()
	began := time.Now()
	got, err := s.Find(h.t.Context())
	if took := time.Since(began); err != nil || !bytes.Equal(got.Encode(), h.current.Encode()) || took > 3*time.Second {
		h.t.Errorf("found epoch %d after %v, want the configuration of epoch %d: %v", got.Epoch, took, h.current.Epoch, err)
	}
}

func (h *timeline) wantUnconfirmed() {
	h.t.Helper()
	if _, err := h.search().Next(h.t.Context()); !errors.Is(err, succession.ErrUnconfirmed) {
		h.t.Errorf("the search returned %v, want ErrUnconfirmed", err)
	}
}

func (h *timeline) Dial(ctx context.Context, address string) (succession.Conn, error) {
	p := h.peers[address]
	if p == nil {
		return nil, errors.New("connection refused")
	}
	select {
	case <-time.After(p.delay):
		return p, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type fakePeer struct {
	key       ed25519.PublicKey
	delay     time.Duration
	statement succession.Statement
	text      string
	documents []*reconfig.Document // from epoch 2
	ledger    *succession.Ledger
}

func (p *fakePeer) Key() ed25519.PublicKey                                { return p.key }
func (p *fakePeer) Close() error                                          { return nil }
func (p *fakePeer) Configuration(context.Context, uint32) (string, error) { return p.text, nil }

func (p *fakePeer) Current(_ context.Context, after uint32) (*succession.Statement, error) {
	if p.statement.Epoch <= after {
		return nil, nil
	}
	return &p.statement, nil
}

func (p *fakePeer) Next(_ context.Context, after uint32) ([]*reconfig.Document, error) {
	if int(after) > len(p.documents) {
		return nil, nil
	}
	return p.documents[after-1 : after], nil
}

func (p *fakePeer) Rosters(_ context.Context, trusted succession.Roster, to uint32) (succession.Chain, error) {
	return p.ledger.Shortest(trusted, to), nil
}

func (p *fakePeer) StoredRosters(_ context.Context, from, to uint32, _ succession.Chain) (succession.Chain, error) {
	return p.ledger.Range(from, to), nil
}

func TestSearchFinds(t *testing.T) {
	for name, edit := range map[string]func(*fakePeer){"rosters": withoutDocuments, "gap": withoutRosters} {
		onTimeline(t, name, func(h *timeline) {
			h.rotate(1, 2, 3, 4)
			h.change(moreSessions)
			h.rotate(1, 2, 3, 4)
			h.serve(1, 2, 3, 4).delay = time.Hour
			h.eachPeer(edit)
			h.wantCurrent(h.search())
		})
	}
	onTimeline(t, "different epochs and an inexact anchor", func(h *timeline) {
		h.rotate(4)
		h.serve(1)
		h.rotate(4)
		h.serve(2)
		h.anchor.Name = "edited"
		if found, err := h.search().Next(h.t.Context()); err != nil || found.Cluster.Epoch != 2 {
			h.t.Errorf("found %+v, want epoch 2: %v", found, err)
		}
	})
	onTimeline(t, "lagging replicas answer first", func(h *timeline) {
		h.serve(1, 2)
		h.change(moreSessions)
		h.serve(3, 4).delay = time.Second
		h.wantCurrent(h.search())
	})
	onTimeline(t, "a replica lacks the last document", func(h *timeline) {
		h.change(moreSessions)
		h.serve(1, 2).statement, _ = succession.StatementOf(h.current, nil)
		h.eachPeer(withoutDocuments)
		h.wantCurrent(h.search())
	})
	onTimeline(t, "false addresses and lists", func(h *timeline) {
		h.change(func(c *reconfig.Change) {
			for i := range 300 {
				c.Next.Clients = append(c.Next.Clients, [32]byte{byte(i >> 8), byte(i)})
			}
		})
		h.serve(2).delay, h.serve(3).delay = 900*time.Millisecond, 900*time.Millisecond
		p, forge := h.serve(1), strings.NewReplacer("127.0.0.1", "127.0.0.2").Replace
		p.statement.Settings, p.text = forge(p.statement.Settings), forge(p.text)
		found, err := h.search().Next(h.t.Context())
		if err != nil || !found.Partial {
			h.t.Fatal(found, err)
		}
		h.serve(2).delay, h.serve(3).delay = 4*time.Second, 4*time.Second
		if err = h.search().Complete(h.t.Context(), found); err != nil || !bytes.Equal(found.Encode(), h.current.Encode()) {
			h.t.Errorf("the completed configuration is not the current one: %v", err)
		}
	})
}

func TestSearchThresholds(t *testing.T) {
	onTimeline(t, "one address of the anchor", func(h *timeline) {
		h.serve(3) // it lags, but with fewer than f+1 answers the search would ask no witness
		h.change(func(c *reconfig.Change) { c.Next.Replicas[1].ClientAddress = "127.0.0.2:1" })
		h.serve(1, 2)
		h.wantUnconfirmed()
		signed := h.search()
		signed.Operators = &h.operators
		h.wantCurrent(signed)
	})
	onTimeline(t, "one key at two addresses", func(h *timeline) {
		h.change(moreSessions)
		h.peers[h.anchor.Replicas[1].ClientAddress] = h.serve(1)
		h.wantUnconfirmed()
	})
	onTimeline(t, "two keys of one replica", func(h *timeline) {
		h.rotate(1)
		h.serve(1, 2).key = h.anchor.Replicas[0].PublicKey
		h.wantUnconfirmed()
	})
	onTimeline(t, "an unproven replacement", func(h *timeline) {
		h.change(func(c *reconfig.Change) { c.Next.Replicas[1].PublicKey = h.newKey() })
		h.serve(1, 2)
		h.eachPeer(withoutRosters)
		h.wantUnconfirmed()
	})
	onTimeline(t, "a rotation without a certificate", func(h *timeline) {
		h.keys[string(h.anchor.Replicas[1].PublicKey)] = h.keys[string(h.newKey())]
		h.rotate(2)
		h.serve(1, 2)
		h.eachPeer(withoutRosters)
		h.wantUnconfirmed()
	})
	onTimeline(t, "a statement that contradicts the roster", func(h *timeline) {
		h.rotate(1)
		h.current.AnyClient = true
		h.serve(1, 2)
		h.eachPeer(withoutDocuments)
		h.wantUnconfirmed()
	})
	onTimeline(t, "a pending forced reconfiguration", func(h *timeline) {
		h.change(moreSessions)
		h.serve(1, 2).statement.Pending = true
		h.eachPeer(withoutDocuments)
		h.wantUnconfirmed()
		operators := h.search()
		operators.Pending = true
		h.wantCurrent(operators)
	})
	onTimeline(t, "f has grown", func(h *timeline) {
		h.change(func(c *reconfig.Change) { h.grow(&c.Next, 2) })
		h.rotate(1, 2)
		h.serve(1, 2)
		h.eachPeer(withoutDocuments)
		h.wantUnconfirmed()
		h.serve(7)
		h.wantCurrent(h.search())
	})
}

func TestKeptCoversSkippedEpochs(t *testing.T) {
	forced := func(c *reconfig.Change) {
		c.Survivors = &reconfig.Survivors{Ordinal: 7, Newest: 7, Digest: [32]byte{1}}
	}
	forgetful := func(p *fakePeer) { p.documents, p.ledger = nil, new(succession.Ledger) }
	for name, c := range map[string]struct {
		skipped func(*reconfig.Change)
		edit    func(*fakePeer)
		fork    bool
		want    uint64
	}{
		"ordinary":          {moreSessions, withoutDocuments, false, math.MaxUint64},
		"forced":            {forced, withoutDocuments, false, 7},
		"forced, documents": {forced, func(p *fakePeer) { p.ledger = new(succession.Ledger) }, false, 7},
		"forgotten":         {moreSessions, forgetful, false, 0},
		"fork":              {moreSessions, withoutDocuments, true, 0},
	} {
		onTimeline(t, name, func(h *timeline) {
			h.rotate(1)
			if h.anchor = h.current; c.fork {
				h.anchor.Limits.Sessions--
			}
			h.change(c.skipped)
			h.rotate(1)
			if name == "forced" {
				h.rotate(slices.Repeat([]int{1, 2, 3, 4}, 25)...)
			}
			h.serve(1, 2, 3)
			h.eachPeer(c.edit)
			found, err := h.search().Next(h.t.Context())
			if err != nil {
				h.t.Fatal(err)
			}
			if kept, _, err := h.search().Kept(h.t.Context(), found); err != nil || kept != c.want {
				h.t.Errorf("ordinal %d is kept, want %d: %v", kept, c.want, err)
			}
			clear(h.peers)
			forgetful(h.serve(1, 2))
			if _, _, err := h.search().Kept(h.t.Context(), found); !errors.Is(err, succession.ErrUnconfirmed) {
				h.t.Errorf("without a quorum: %v, want ErrUnconfirmed", err)
			}
		})
	}
}

func TestWatchWarnsOnce(t *testing.T) {
	onTimeline(t, "no replica answers", func(h *timeline) {
		ctx, cancel := context.WithTimeout(h.t.Context(), 10*time.Minute)
		defer cancel()
		var log strings.Builder
		searches := 0
		succession.Watch(ctx, nil, func() bool { return true }, func(ctx context.Context) error {
			searches++
			_, err := h.search().Next(ctx)
			return err
		}, slog.New(slog.NewTextHandler(&log, nil)))
		if strings.Count(log.String(), "restart with the current cluster.toml") != 1 || searches > 150 {
			h.t.Errorf("after %d searches:\n%s", searches, &log)
		}
	})
}
