package store

import (
	"cmp"
	"container/heap"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/server/v3/lease"
	"k8s.io/utils/third_party/forked/golang/btree"
)

// Times of the state machine are milliseconds: the longest lease that etcd takes would overflow nanoseconds.
const (
	second = 1000
	// leastTTL, in seconds, is etcd's with its default timing.
	leastTTL = 2
	// outage is a step after which the leases that it has outlasted get their whole time again.
	outage = 5 * second
	// leaseBytes is what a lease takes of the quota.
	leaseBytes = 256
)

// Lease is one at one moment.
type Lease struct {
	ID, TTL  int64 // the time that it was granted for, in seconds
	Deadline time.Time
	Keys     []string // in their order
}

// grant is what a snapshot has of a lease. Its keys know it.
type grant struct {
	id, ttl, deadline int64
	unrenewable       bool // see endRenewals; only the trailer of a snapshot has it
}

type held struct {
	grant
	keys     *btree.BTree[string] // nil until it has one
	index    int                  // in the queue
	renewals uint64               // that this lessor has executed; not part of the state
}

// queue is a heap of leases in the order in which they expire.
type queue []*held

func (q queue) Len() int { return len(q) }
func (q queue) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(q[i].deadline, q[j].deadline), cmp.Compare(q[i].id, q[j].id)) < 0
}
func (q queue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}
func (q *queue) Push(x any) {
	x.(*held).index = len(*q)
	*q = append(*q, x.(*held))
}
func (q *queue) Pop() any {
	last := (*q)[len(*q)-1]
	*q = slices.Delete(*q, len(*q)-1, len(*q))
	return last
}

// lessor is etcd's lease.Lessor in ordered time. The state machine changes it; fronts read it meanwhile.
type lessor struct {
	lease.Lessor // nil: neither mvcc nor apply calls the rest

	deleter    lease.RangeDeleter
	start      int64 // when leases begin that are granted or renewed now
	withoutAny *lease.Lease
	counts     *leaseCounters

	mu    sync.Mutex
	byID  map[int64]*held
	byKey map[string]*held
	queue queue
	ttls  map[int64]int           // how many have each
	nodes *btree.FreeList[string] // shared by the leases' trees
}

func newLessor(grants []grant) *lessor {
	l := &lessor{byID: map[int64]*held{}, byKey: map[string]*held{}, ttls: map[int64]int{},
		withoutAny: lease.NewLease(0, 0), nodes: btree.NewFreeList[string](btree.DefaultFreeListSize)}
	for _, g := range grants {
		l.add(g)
	}
	return l
}

// add takes a lease up. The caller holds mu, as for drop.
func (l *lessor) add(g grant) {
	h := &held{grant: g}
	l.byID[g.id] = h
	l.ttls[g.ttl]++
	heap.Push(&l.queue, h)
}

func (l *lessor) drop(id int64) {
	if h := l.byID[id]; h != nil {
		delete(l.byID, id)
		heap.Remove(&l.queue, h.index)
		if l.ttls[h.ttl]--; l.ttls[h.ttl] == 0 {
			delete(l.ttls, h.ttl)
		}
	}
}

// grants is all leases, in the order of their ids.
func (l *lessor) grants() []grant {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := make([]grant, len(l.queue))
	for i, h := range l.queue {
		all[i] = h.grant
	}
	slices.SortFunc(all, func(a, b grant) int { return cmp.Compare(a.id, b.id) })
	return all
}

// first is the lease that expires next, and how many there are.
func (l *lessor) first() (g grant, count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) > 0 {
		g = l.queue[0].grant
	}
	return g, len(l.queue)
}

func (l *lessor) lease(id int64, keys bool) (Lease, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.byID[id]
	if h == nil {
		return Lease{}, false
	}
	found := Lease{ID: id, TTL: h.ttl, Deadline: time.UnixMilli(h.deadline)}
	if keys && h.keys != nil {
		h.keys.Ascend(func(key string) bool {
			found.Keys = append(found.Keys, key)
			return true
		})
	}
	return found, true
}

// keyFrom is the first key of a lease that is not before from.
func (l *lessor) keyFrom(id int64, from string) (key string, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if h := l.byID[id]; h != nil && h.keys != nil {
		h.keys.AscendGreaterOrEqual(from, func(first string) bool {
			key, found = first, true
			return false
		})
	}
	return key, found
}

// shortest is the least time that a lease was granted for, in milliseconds; 0 if there is none.
func (l *lessor) shortest() (ms int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for ttl := range l.ttls {
		if ms == 0 || ttl*second < ms {
			ms = ttl * second
		}
	}
	return ms
}

// excuse lets no step of ordered time take more than half of a lease's time. Fronts carry time forward more often, so
// ordering has stood still in a longer one. Clients renew after a third, so no single stall ends their leases.
func (l *lessor) excuse(from, to int64) {
	step := to - from
	if step <= leastTTL*second/2 || step <= l.shortest()/2 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, h := range l.queue {
		whole := to + h.ttl*second
		if step <= max(outage, h.ttl*second) {
			whole = min(whole, h.deadline+step-h.ttl*second/2)
		}
		h.deadline = max(h.deadline, whole)
	}
	heap.Init(&l.queue)
}

func (l *lessor) SetRangeDeleter(d lease.RangeDeleter) { l.deleter = d }

func (l *lessor) Grant(id lease.LeaseID, ttl int64) (*lease.Lease, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case id == lease.NoLease:
		return nil, lease.ErrLeaseNotFound
	case ttl > lease.MaxLeaseTTL:
		return nil, lease.ErrLeaseTTLTooLarge
	case l.byID[int64(id)] != nil:
		return nil, lease.ErrLeaseExists
	}
	ttl = max(ttl, leastTTL)
	l.add(grant{id: int64(id), ttl: ttl, deadline: l.start + ttl*second})
	l.counts.granted.Add(1)
	return lease.NewLease(id, ttl), nil
}

func (l *lessor) Renew(id lease.LeaseID) (ttl int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.byID[int64(id)]
	if h == nil {
		return 0, lease.ErrLeaseNotFound
	}
	h.deadline = max(h.deadline, l.start+h.ttl*second)
	h.renewals++
	heap.Fix(&l.queue, h.index)
	l.counts.renewed.Add(1)
	return h.ttl, nil
}

// Revoke deletes the keys in their order, in one revision.
func (l *lessor) Revoke(id lease.LeaseID) error {
	found, ok := l.lease(int64(id), true)
	if !ok {
		return lease.ErrLeaseNotFound
	}
	deletion := l.deleter()
	for _, key := range found.Keys {
		deletion.DeleteRange([]byte(key), nil)
	}
	l.mu.Lock()
	l.drop(found.ID)
	l.mu.Unlock()
	deletion.End()
	l.counts.revoked.Add(1)
	return nil
}

// Lookup shows no keys. etcd would check the permission for each of them at each put; View.mayUseLease does it instead.
func (l *lessor) Lookup(id lease.LeaseID) *lease.Lease {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.byID[int64(id)] == nil {
		return nil
	}
	return l.withoutAny
}

func (l *lessor) Attach(id lease.LeaseID, items []lease.LeaseItem) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.byID[int64(id)]
	if h == nil {
		return lease.ErrLeaseNotFound
	}
	if h.keys == nil {
		const degree = 16
		h.keys = btree.NewWithFreeList(degree, cmp.Less[string], l.nodes)
	}
	for _, item := range items {
		h.keys.ReplaceOrInsert(item.Key)
		l.byKey[item.Key] = h
	}
	return nil
}

func (l *lessor) Detach(id lease.LeaseID, items []lease.LeaseItem) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.byID[int64(id)]
	if h == nil {
		return lease.ErrLeaseNotFound
	}
	for _, item := range items {
		h.keys.Delete(item.Key) // mvcc detaches only what GetLease has found
		delete(l.byKey, item.Key)
	}
	return nil
}

func (l *lessor) GetLease(item lease.LeaseItem) lease.LeaseID {
	l.mu.Lock()
	defer l.mu.Unlock()
	if h := l.byKey[item.Key]; h != nil {
		return lease.LeaseID(h.id)
	}
	return lease.NoLease
}
