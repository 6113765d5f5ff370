package membership_test

import (
	"crypto/ed25519"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
)

// Only r1 shows a change of operators, and a completed forced reconfiguration that those operators have signed.
func TestFollowsOnlyOwnOperatorsCompletion(t *testing.T) {
	t.Parallel()
	for signer, want := range map[string]bool{"alice": true, "mallory": false} {
		named := reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public(signer)}}
		first := change(t, cluster(t, 1, 0), "alice", func(c *reconfig.Change) { c.Operators = named })
		middle := first.Change.Next
		forced, submission, err := reconfig.NewForced(change(t, middle, "", func(c *reconfig.Change) {
			c.Operators, c.Next.F, c.Next.Replicas = named, 0, c.Next.Replicas[:1]
			c.Survivors = &reconfig.Survivors{Ordinal: 7, Digest: [32]byte{7}, Newest: 7, Form: reconfig.FormOf(middle)}
		}).Change, [32]byte{1})
		if err != nil {
			t.Fatal(err)
		}
		forced.Sign(key(signer))
		forced = forced.WithCompletion(submission.Complete())
		s := newSubject(t, cluster(t, 1, 0), nil)
		s.answers = func(by string, r *membership.Request) *membership.Answer {
			if by == "" && r.To.ID == 1 {
				return &membership.Answer{Changes: []*reconfig.Document{first, forced}}
			}
			return shows(changesBy{"r1": forced})(by, r)
		}
		if follows := s.looks(6, alone).Follow != nil; follows != want {
			t.Errorf("signed by %s: follows %v", signer, follows)
		}
	}
}
