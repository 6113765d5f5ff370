package delivery

import (
	"context"

	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/apply/recovery"
)

// What readers need of the stream and of the application (docs/adr/0049-followers.md).

// Digests returns those of the ordinals from the given one on, at most as many as one answer has, and waits until there
// is one. Errors are those of Next.
func (r *Records) Digests(ctx context.Context, from uint64) ([]follower.Digest, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.await(ctx, from); err != nil {
		return nil, err
	}
	held := r.entries[r.head+int(from-r.oldest()):]
	digests := make([]follower.Digest, min(len(held), follower.MostDigests))
	for i := range digests {
		digests[i] = held[i].digest
	}
	return digests, nil
}

// FlagDue sets follower.DueBit in those digests, of the ordinals from the given one on, that a checkpoint follows.
func (r *Records) FlagDue(from uint64, digests []follower.Digest) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range digests {
		if o := from + uint64(i); o >= r.oldest() && o <= r.last && r.entries[r.head+int(o-r.oldest())].due != nil {
			digests[i].Bytes |= follower.DueBit
		}
	}
}

// KeepFrom keeps the records after a stable checkpoint for followers that begin with it, as long as all that is held
// takes no more than so many bytes. 0 bytes: nothing is kept for them.
func (r *Records) KeepFrom(checkpoint uint64, bytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.followed = followed{checkpoint, bytes}
}

// followed is what is kept for followers.
type followed struct {
	after uint64
	bytes int
}

func (f followed) needs(ordinal uint64, held int) bool { return ordinal > f.after && held <= f.bytes }

// Applied is the last ordinal whose effect the application's state has, and when that may have changed. It is 0 while
// the application has no state that can be read.
func (a *Applier) Applied() (ordinal uint64, change <-chan struct{}) {
	r := a.records
	r.mu.Lock()
	ordinal, change = r.backlog.taken.ordinal, r.change()
	readable := a.plan.Readable && r.backlog.follows()
	r.mu.Unlock()
	if !readable || a.adapter.kind.state() != recovery.Current {
		return 0, change
	}
	return ordinal, change
}
