package store

import (
	"container/heap"
	"slices"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// A rollback can discard the write that took a lock, and keep the holder's lease. From version 3 on, the raise that
// follows makes all leases unrenewable, so that holders learn of the loss at their next renewal.

// endRenewals makes all leases unrenewable. Each gets one more TTL from start, because its holder may have renewed it
// in the discarded history.
func (l *lessor) endRenewals(start int64) (count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.queue {
		if !h.unrenewable {
			h.unrenewable, h.deadline = true, max(h.deadline, start+h.ttl*second)
			count++
		}
	}
	heap.Init(&l.queue)
	return count
}

// allowRenewals discards the marks, which versions before 3 cannot store.
func (l *lessor) allowRenewals() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.queue {
		h.unrenewable = false
	}
}

func (l *lessor) renewable(id int64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.byID[id]
	return h != nil && !h.unrenewable
}

// encodeUnrenewable writes the IDs of the unrenewable leases, in the order of grants.
func encodeUnrenewable(w *codec.Writer, grants []grant) {
	grants = slices.DeleteFunc(grants, func(g grant) bool { return !g.unrenewable })
	w.Count(len(grants))
	for _, g := range grants {
		w.Int(g.id)
	}
}

func decodeUnrenewable(r *codec.Reader) map[int64]bool {
	ids := map[int64]bool{}
	for range r.Count() {
		ids[r.Int()] = true
	}
	return ids
}
