package epochs

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/kernel"
)

// Byzantine replicas keep every signed document, whether it was decided, refused, abandoned or has expired, and every
// response to a challenge. They show these to replicas that ask, and submit them to replicas that do not.

// replayer is what the Byzantine replicas have kept, besides dynasty.reigns.
type replayer struct {
	rng       *rand.Rand
	responses [][]byte
}

// replay submits one kept document to all correct replicas, again and again during the fault phase.
func (y *dynasty) replay() {
	if !y.FaultPhase() {
		return
	}
	y.After(kernel.Span(y.replayer.rng, 0, 400*time.Millisecond), y.replay)
	kept := y.reigns[y.replayer.rng.IntN(len(y.reigns))]
	switch {
	case kept.document == nil || y.newest.liar() == nil:
	case kept.Forced != nil:
		y.replayForced(kept)
	case kept.document.ByOperators():
		y.collectVotes(kept)
	case kept.payload != nil:
		y.brings(kept.before, kept.payload)
	}
}

// correctTerms returns the correct replicas that are running, in any epoch.
func (y *dynasty) correctTerms() (all []*term) {
	for _, s := range y.sites {
		if s.term != nil && !s.Byzantine() {
			all = append(all, s.term)
		}
	}
	return all
}

// replayForced submits a forced reconfiguration without a response, and with each kept one.
func (y *dynasty) replayForced(kept *reign) {
	for _, t := range y.correctTerms() {
		for _, response := range append([][]byte{nil}, y.replayer.responses...) {
			challenge, err := t.offer(kept)
			if err != nil {
				break
			}
			if t.accept(kept, &challenge, response) == nil {
				y.Fatalf("%s accepts a forced reconfiguration from a Byzantine replica", t)
				return
			}
		}
	}
}

// collectVotes asks for votes for an operators' change, and submits the certificate if there are enough.
func (y *dynasty) collectVotes(kept *reign) {
	for _, s := range kept.before.sites {
		y.vote(s, kept)
	}
	if decision, err := reconfig.NewDecision(kept.before.Cluster, kept.document, kept.votes); err == nil {
		y.brings(kept.before, decision.Payload())
	}
}

// interruptSubmission starts to submit a forced reconfiguration that no correct replica gets to accept. A Byzantine
// replica presents each correct one's challenge as its own, and later learns the responses that were never delivered.
func (y *dynasty) interruptSubmission(next *reign, byzantine *site) {
	for _, t := range y.correctTerms() {
		challenge, err := t.offer(next)
		if err != nil {
			continue
		}
		relayed, undelivered := next.respond(byzantine, challenge), next.respond(t.site, challenge)
		y.replayer.responses = append(y.replayer.responses, relayed, undelivered)
		if t.accept(next, &challenge, relayed) == nil {
			y.Fatalf("%s accepts the response to a challenge that a Byzantine replica has relayed", t)
			return
		}
	}
	y.replayForced(next)
}

// never returns an epoch that was signed to follow another one and has not begun, or nil. All Byzantine replicas show
// the same one at a time.
func (y *dynasty) never(after *reign) *reign {
	signed := slices.DeleteFunc(slices.Clone(y.reigns), func(r *reign) bool {
		return r.before != after || r == after.next
	})
	if len(signed) == 0 {
		return nil
	}
	return signed[int(y.Now/clock.Instant(500*time.Millisecond))%len(signed)]
}

// falseChain returns the changes that Byzantine replicas show after an epoch: the true ones, often only up to a change
// that has not begun its epoch.
func (y *dynasty) falseChain(after uint32) (all []*reconfig.Document) {
	for r := y.reigns[0]; r != nil; r = r.next {
		if r.Cluster.Epoch < after {
			continue
		}
		if other := y.never(r); other != nil && y.Rand.IntN(4) > 0 {
			return append(all, y.withFalseCompletion(other.document))
		}
		if r.next != nil {
			all = append(all, r.next.document) // without its completion
		}
	}
	return all
}

// withFalseCompletion presents the last kept response as a completion.
func (y *dynasty) withFalseCompletion(d *reconfig.Document) *reconfig.Document {
	if n := len(y.replayer.responses); n > 0 && d.NeedsKey() {
		return d.WithCompletion(y.replayer.responses[n-1])
	}
	return d
}
