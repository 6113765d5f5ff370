package succession_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

func moveR2(c *reconfig.Change) { c.Next.Replicas[1].ClientAddress = "127.0.0.2:1" }

// switchingDialer connects to another peer at r1's address from the second connection on.
type switchingDialer struct {
	*timeline
	later  *fakePeer
	dialed atomic.Bool
}

func (d *switchingDialer) Dial(ctx context.Context, address string) (succession.Conn, error) {
	h := d.timeline
	if address == h.anchor.Replicas[0].ClientAddress && d.dialed.Swap(true) {
		h = &timeline{peers: map[string]*fakePeer{address: d.later}}
	}
	return h.Dial(ctx, address)
}

func TestSearchRejectsStatements(t *testing.T) {
	for name, prepare := range map[string]func(*timeline){
		"one key at two known addresses": func(h *timeline) {
			h.change(moveR2)
			h.peers[h.anchor.Replicas[1].ClientAddress] = h.serve(2, 1)
		},
		"only at new addresses": func(h *timeline) {
			h.change(func(c *reconfig.Change) { h.grow(&c.Next, 2) })
			h.rotate(1, 2)
			h.serve(1, 2) // too few for the new f, so the search also asks the new members
			h.change(moreSessions)
			h.serve(5, 6, 7)
		},
		"older than the keys": func(h *timeline) {
			h.change(moreSessions)
			earlier := h.serve(1).statement
			h.rotate(1, 2, 3)
			h.serve(1).statement, h.serve(2).statement = earlier, earlier
			h.serve(3)
		},
		"another cluster with the same keys": func(h *timeline) {
			h.change(moreSessions)
			h.serve(1, 2)
			h.anchor.ID[0]++
		},
	} {
		onTimeline(t, name, func(h *timeline) {
			prepare(h)
			h.eachPeer(withoutDocuments)
			h.wantUnconfirmed()
		})
	}
}

type countingDialer struct {
	*timeline
	dials atomic.Int32
}

func (d *countingDialer) Dial(ctx context.Context, address string) (succession.Conn, error) {
	d.dials.Add(1)
	return d.timeline.Dial(ctx, address)
}

// TestRefusedSearchFetchesNoDocuments: overloaded replicas refuse connections, and must not get more of them for that.
func TestRefusedSearchFetchesNoDocuments(t *testing.T) {
	onTimeline(t, "one of four answers", func(h *timeline) {
		h.change(moreSessions)
		h.serve(1)
		search, dialer := h.search(), &countingDialer{timeline: h}
		search.Dialer = dialer
		if _, err := search.Next(h.t.Context()); !errors.Is(err, succession.ErrUnconfirmed) || dialer.dials.Load() != 4 {
			h.t.Errorf("%d connections, want 4: %v", dialer.dials.Load(), err)
		}
	})
}

func TestSearchCountsAddressOnce(t *testing.T) {
	onTimeline(t, "two keys at one address", func(h *timeline) {
		h.serve(3) // in the first epoch; the search requests documents only if more than f addresses respond
		h.change(moveR2)
		s := h.search()
		s.Dialer = &switchingDialer{timeline: h, later: h.serve(1, 2)}
		h.eachPeer(withoutRosters)
		if _, err := s.Next(h.t.Context()); !errors.Is(err, succession.ErrUnconfirmed) {
			h.t.Errorf("the search returned %v, want ErrUnconfirmed", err)
		}
	})
}

// r1 answers once and then stalls. r2 gives the same answer after a delay.
func TestSearchAnswersExpire(t *testing.T) {
	for delay, want := range map[time.Duration]error{10 * time.Second: nil, 20 * time.Second: succession.ErrUnconfirmed} {
		onTimeline(t, delay.String(), func(h *timeline) {
			h.change(moreSessions)
			h.serve(1, 2).delay = delay
			h.eachPeer(withoutDocuments)
			s := h.search()
			s.Dialer, s.DialTimeout = &switchingDialer{timeline: h, later: &fakePeer{delay: time.Hour}}, time.Hour
			if _, err := s.Next(h.t.Context()); !errors.Is(err, want) {
				h.t.Errorf("the search returned %v, want %v", err, want)
			}
		})
	}
}

func TestSearchRejectsDocuments(t *testing.T) {
	for name, prepare := range map[string]func(*timeline){
		"a forced change without a completion": func(h *timeline) {
			h.change(func(c *reconfig.Change) {
				c.Survivors = &reconfig.Survivors{Ordinal: 7, Newest: 7, Digest: [32]byte{1}, Form: reconfig.FormOf(h.anchor)}
			})
			d, _, err := reconfig.NewForced(h.documents[0].Change, [32]byte{1})
			h.current, h.documents = h.anchor, nil
			h.begin(d, err)
			h.serve(1, 2).statement.Pending = true
		},
		"a reset that replaces a key": func(h *timeline) {
			h.change(func(c *reconfig.Change) {
				c.Reset, c.Operators, c.Next.Replicas[1].PublicKey = new(reconfig.Reset), reconfig.Operators{}, h.newKey()
			})
			h.serve(1, 2)
		},
		"a change of another configuration": func(h *timeline) {
			h.change(moreSessions)
			h.rotate(1)
			h.serve(1, 2)
			h.anchor.Limits.Sessions--
		},
		"a witness that shows another change": func(h *timeline) {
			h.change(moreSessions)
			h.serve(1)
			h.current, h.documents = h.anchor, nil
			h.rotate(4)
			h.serve(2)
		},
		"a witness with another key": func(h *timeline) {
			h.change(moreSessions)
			h.serve(1, 2).key = h.newKey()
		},
		"an address signed by other operators": func(h *timeline) {
			h.change(moveR2)
			h.serve(1, 2)
			h.operators.Keys = []ed25519.PublicKey{h.newKey()}
		},
	} {
		onTimeline(t, name, func(h *timeline) {
			prepare(h)
			h.eachPeer(func(p *fakePeer) { p.ledger = new(succession.Ledger) })
			h.wantUnconfirmed()
			if _, err := h.searchWithOperators().Next(h.t.Context()); !errors.Is(err, succession.ErrUnconfirmed) {
				h.t.Errorf("with operators, the search returned %v, want ErrUnconfirmed", err)
			}
		})
	}
}

func TestHistoryNeedsAgreement(t *testing.T) {
	onTimeline(t, "one replica remembers the epoch, then two", func(h *timeline) {
		h.change(moreSessions)
		h.anchor = h.current
		h.serve(1, 2, 3, 4)
		h.eachPeer(func(p *fakePeer) { p.documents, p.ledger = nil, new(succession.Ledger) })
		for i, want := range []succession.Kind{succession.Unknown, succession.Ordinary} {
			h.serve(i + 1)
			if past, err := h.search().History(h.t.Context(), 2, 2); err != nil || past[0].Kind != want {
				h.t.Errorf("%d replicas: the history is %v, want kind %d: %v", i+1, past, want, err)
			}
		}
	})
}

// An attacker has two keys of the anchor, and both addresses of one member.
func TestMemberWithTwoAddressesCountsOnce(t *testing.T) {
	onTimeline(t, "search", func(h *timeline) {
		own, s := h.anchor, h.search()
		own.Replicas = slices.Clone(own.Replicas)
		own.Replicas[0].ClientAddress = "127.0.0.2:1"
		s.Book = addressbook.New(own, nil)
		s.Book.Enter(h.anchor, true)
		h.change(moreSessions)
		h.peers["127.0.0.2:1"] = h.serve(1, 2)
		delete(h.peers, h.anchor.Replicas[1].ClientAddress)
		if found, _ := s.Next(h.t.Context()); found != nil {
			h.t.Error("one member has confirmed an epoch")
		}
		h.serve(2) // r1 must now count with its own key
		h.wantCurrent(s)
	})
}
