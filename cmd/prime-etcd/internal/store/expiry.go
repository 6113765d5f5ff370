package store

import (
	"sync/atomic"

	"go.etcd.io/etcd/server/v3/lease"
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
