package store

import (
	"sync/atomic"

	"go.etcd.io/etcd/server/v3/lease"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// expire revokes a lease whose time has passed.
func (s *Store) expire(id int64) {
	if s.guarded(func() { _ = s.View().leases.Revoke(lease.LeaseID(id)) }) { // the lease exists
		s.leaseCounts.expired.Add(1)
		return
	}
	leases := s.View().leases
	leases.start = s.now
	_, _ = leases.Renew(lease.LeaseID(id)) // it stays with its keys, or time could never pass its deadline
}

// LeaseCounts are metrics of leases. All but Active count from the start of the process, and are not replicated.
type LeaseCounts struct {
	Granted, Renewed, Expired int64
	Revoked                   int64 // includes Expired, as in etcd
	Active                    int
}

type leaseCounters struct{ granted, renewed, revoked, expired atomic.Int64 }

// LeaseCounts returns the metrics of leases.
func (v *View) LeaseCounts() LeaseCounts {
	c := &v.store.leaseCounts
	_, active := v.leases.first()
	return LeaseCounts{c.granted.Load(), c.renewed.Load(), c.expired.Load(), c.revoked.Load(), active}
}

// LeaseTimer is a lease's timing, without its keys.
type LeaseTimer struct {
	ID       int64
	TTL      int64  // in seconds
	Deadline int64  // in Unix milliseconds of ordered time
	Renewals uint64 // in this View; a renewal need not change the deadline
}

// LeaseTimers returns the timers of all leases, in no particular order.
func (v *View) LeaseTimers() []LeaseTimer {
	l := v.leases
	l.mu.Lock()
	defer l.mu.Unlock()
	all := make([]LeaseTimer, len(l.queue))
	for i, h := range l.queue {
		all[i] = LeaseTimer{h.id, h.ttl, h.deadline, h.renewals}
	}
	return all
}

// Began reports whether the lease's current period began before an ordered time. Any renewal that is executed at that
// time or later changes the deadline.
func (t LeaseTimer) Began(ordered int64) bool { return t.Deadline-t.TTL*second < ordered }

// Expire is the request that ends leases before their deadlines, because a frontend has seen their TTL pass in real
// time. A lease whose deadline has changed since is left alone. It needs version 1.
func Expire(leases []LeaseTimer) Request {
	w := codec.Writer{expireKind}
	for _, t := range leases {
		w.Int(t.ID)
		w.Int(t.Deadline)
	}
	return Request(w)
}

func (s *Store) expireEarly(_ call, r *codec.Reader) Outcome {
	var leases []LeaseTimer
	for r.More() {
		leases = append(leases, LeaseTimer{ID: r.Int(), Deadline: r.Int()})
	}
	if r.End() != nil {
		return Outcome{Err: errNoRequest}
	}
	for _, t := range leases {
		if found, ok := s.View().Lease(t.ID, false); ok && found.Deadline.UnixMilli() == t.Deadline {
			s.expire(t.ID)
		}
	}
	return Outcome{}
}
