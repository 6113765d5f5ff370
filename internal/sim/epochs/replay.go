package epochs

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/clock"
)

// Byzantine replicas keep every signed document, whether it was decided, refused, abandoned or has expired, and every
// response to a challenge. They show these to replicas that ask, and submit them to replicas that do not.

// replayer holds the responses that Byzantine replicas have kept. They also know all of simulation.epochs.
type replayer struct {
	rng       *rand.Rand
	responses [][]byte
	withheld  uint32 // they show no change that began an epoch up to this one
}

// replay submits one kept document to all correct replicas.
func (s *simulation) replay() {
	kept := s.epochs[s.replayer.rng.IntN(len(s.epochs))]
	switch {
	case kept.document == nil || s.newest.attacker() == nil:
	case kept.Forced != nil:
		s.replayForced(kept)
	case kept.document.ByOperators():
		s.collectVotes(kept)
	case kept.certificate != nil:
		s.submitKept(kept.before, kept.certificate)
	}
}

// correctReplicas returns the correct replicas that are running, in any epoch.
func (s *simulation) correctReplicas() (all []*replica) {
	for _, m := range s.machines {
		if m.replica != nil && !m.Byzantine() {
			all = append(all, m.replica)
		}
	}
	return all
}

// replayForced submits a forced reconfiguration without a response, and with each kept one.
func (s *simulation) replayForced(kept *epoch) {
	for _, r := range s.correctReplicas() {
		for _, response := range append([][]byte{nil}, s.replayer.responses...) {
			challenge, err := r.offer(kept)
			if err != nil {
				break
			}
			if r.accept(kept, &challenge, response) == nil {
				s.Fatalf("%s accepts a forced reconfiguration from a Byzantine replica", r)
				return
			}
		}
	}
}

// collectVotes asks for votes for a change, and submits the certificate if any quorum has voted.
func (s *simulation) collectVotes(kept *epoch) {
	for _, m := range kept.before.machines {
		if !kept.voters.Has(m.Number) && !s.strikes(3) {
			_, _ = s.vote(m, kept) // a replica that refuses is asked again in the next call
		}
	}
	if decision, err := reconfig.NewDecision(kept.before.Cluster, kept.document, kept.votes); err == nil {
		s.submitKept(kept.before, decision.Payload())
	}
}

// interruptSubmission starts to submit a forced reconfiguration that no correct replica gets to accept. A Byzantine
// replica presents each correct one's challenge as its own, and later learns the responses that were never delivered.
func (s *simulation) interruptSubmission(next *epoch, byzantine *machine) {
	for _, r := range s.correctReplicas() {
		challenge, err := r.offer(next)
		if err != nil {
			continue
		}
		relayed, undelivered := next.respond(byzantine, challenge), next.respond(r.machine, challenge)
		s.replayer.responses = append(s.replayer.responses, relayed, undelivered)
		if r.accept(next, &challenge, relayed) == nil {
			s.Fatalf("%s accepts the response to a challenge that a Byzantine replica has relayed", r)
			return
		}
	}
	s.replayForced(next)
}

// abandoned returns an epoch that was signed to follow another one and has not begun, or nil. All Byzantine replicas
// show the same one at a time.
func (s *simulation) abandoned(after *epoch) *epoch {
	signed := slices.DeleteFunc(slices.Clone(s.epochs), func(e *epoch) bool {
		return e.before != after || e == after.next
	})
	if len(signed) == 0 {
		return nil
	}
	return signed[int(s.Now/clock.Instant(500*time.Millisecond))%len(signed)]
}

// falseChain returns the changes that Byzantine replicas show after an epoch: the true ones, often only up to a change
// that has not begun its epoch.
func (s *simulation) falseChain(after uint32) (all []*reconfig.Document) {
	for e := s.epochs[0]; e != nil; e = e.next {
		if e.Cluster.Epoch < after {
			continue
		}
		if other := s.abandoned(e); other != nil && s.Rand.IntN(4) > 0 {
			return append(all, s.withFalseCompletion(other.document))
		}
		if e.next != nil {
			all = append(all, e.next.document) // without its completion
		}
	}
	return all
}

// withFalseCompletion presents the last kept response as a completion.
func (s *simulation) withFalseCompletion(d *reconfig.Document) *reconfig.Document {
	if n := len(s.replayer.responses); n > 0 && d.NeedsKey() {
		return d.WithCompletion(s.replayer.responses[n-1])
	}
	return d
}
