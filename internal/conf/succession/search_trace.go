package succession

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// maxTraceBytes is how many bytes of configurations a search takes from one peer. Replicas keep half as many.
const maxTraceBytes = 64 << 20

// trace is the fallback for missing rosters. It reads one peer's documents, and returns the last one if its witnesses
// confirm it. It also passes on the first document, as the peer's own report.
func (s Search) trace(ctx context.Context, address string, first func(report)) *reconfig.Document {
	c, err := s.dial(ctx, address)
	if err != nil {
		return nil
	}
	defer c.Close()
	var chain []*reconfig.Document
	for from, size := &s.Anchor, 0; size < maxTraceBytes; {
		d, _ := s.document(ctx, c, reconfig.LastOriginal(from)+1) // the documents so far may suffice
		if d != nil && len(chain) == 0 {
			first(report{claim{document: d.Digest()}, d, c.Key(), time.Now()})
		}
		if d == nil || !keepsIdentities(from, d) {
			break
		}
		chain, from, size = append(chain, d), &d.Change.Next, size+d.Size()
	}
	if len(chain) == 0 || LacksCompletion(chain[len(chain)-1]) && !s.Pending {
		return nil
	}
	w, last := WitnessesOf(&s.Anchor, chain...), chain[len(chain)-1]
	contacts, confirm := w.originalMembers()
	if s.signedByOperators(chain) {
		w = WitnessesUnder(&s.Anchor, *s.Operators, chain...)
		if start, useful := w.ProofStart(); useful {
			rosters, _ := c.Rosters(ctx, start, last.Change.Epoch) // the witnesses may suffice
			w.Prove(rosters)
		}
		contacts, confirm = w.Contacts(), w.Confirm
	}
	if !s.askWitnesses(ctx, last, contacts, confirm) {
		return nil
	}
	return last
}

// keepsIdentities checks what WitnessesOf relies on: that a document follows a configuration, and gives a member
// another key only with a certificate by its identity key. That requires no operators.
func keepsIdentities(from *config.Cluster, d *reconfig.Document) bool {
	switch c := &d.Change; {
	case c.Renewal != nil:
		return d.Check(*from, c.Operators) == nil
	case c.Reset != nil:
		return c.Next.Digest() == reconfig.AfterReset(*from).Digest()
	default:
		return c.Epoch == from.Epoch+1 && c.Before == from.Digest()
	}
}

func (s Search) signedByOperators(chain []*reconfig.Document) bool {
	if s.Operators == nil {
		return false
	}
	_, _, err := reconfig.Follow(s.Anchor, *s.Operators, chain)
	return err == nil
}

// confirmation is the type of Witnesses.Confirm.
type confirmation func(says func(config.Replica) bool) bool

// originalMembers replaces Contacts and Confirm if the operators' signatures are unverified. The peer may then have
// invented every new member and address, so only the anchor's members count, at the anchor's addresses.
func (w *Witnesses) originalMembers() (contacts []config.Replica, confirm confirmation) {
	for _, m := range w.members {
		if m.inAnchor != nil {
			m.ClientAddress = m.inAnchor.ClientAddress
			contacts = append(contacts, m.Replica)
		}
	}
	return contacts, func(says func(config.Replica) bool) bool {
		silent := func(r config.Replica) bool { return !says(r) }
		return len(slices.DeleteFunc(slices.Clone(contacts), silent)) > w.anchorF
	}
}

// askWitnesses asks all contacts at once whether a document began its epoch.
func (s Search) askWitnesses(ctx context.Context, last *reconfig.Document, contacts []config.Replica,
	confirm confirmation) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		mu     sync.Mutex
		asking sync.WaitGroup
		said   = map[int]bool{}
	)
	says, digest := func(r config.Replica) bool { return said[r.ID] }, last.Digest()
	for _, r := range contacts {
		asking.Go(func() {
			c, err := s.dialMember(ctx, r)
			if err != nil {
				return
			}
			defer c.Close()
			if d, _ := s.document(ctx, c, last.Change.Epoch); d == nil || d.Digest() != digest {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if said[r.ID] = true; confirm(says) {
				cancel()
			}
		})
	}
	asking.Wait()
	return confirm(says)
}
