package store

import (
	"context"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The budget of a request, in units of one key that a range visits. These are part of the state machine.
const (
	// budgetUnits is the budget in an empty store. Each stored entry adds a unit, so one pass over all keys always fits.
	budgetUnits      = 1 << 20
	bytesPerUnit     = 256     // of the keys and values that are read
	revisionsPerUnit = 32      // that the index passes over to find an older one
	endBytesPerUnit  = 1 << 10 // of a range's end, which is compared with each key
	checkUnits       = 4       // of a permission check, besides the sizes of the user and of the roles
	permissionUnits  = 8       // of a user's permission, when etcd rebuilds its cache of all of them
)

var errBudget = status.Error(codes.InvalidArgument, "prime-etcd: nothing was written: the request exceeds its budget "+
	"for keys visited, permission checks and bytes read; split it or narrow its ranges, and compact the store to "+
	"remove deleted keys")

// budget is the work that a request may still cause. It is charged before the request is executed, for all branches
// of a transaction, and from the replicated state only. Replicas and frontends therefore refuse the same requests.
type budget struct{ left int64 }

func (v *View) newBudget() *budget {
	if v.store.CurrentVersion() == 0 {
		return unlimited()
	}
	return &budget{budgetUnits + v.backend.Entries()}
}

// unlimited is the budget in version 0, and of requests that must never be refused for their work.
func unlimited() *budget { return &budget{math.MaxInt64} }

func (b *budget) limited() bool { return b.left < math.MaxInt64/2 }

func (b *budget) spend(units int64) error {
	if b.left -= units; b.left < 0 {
		return errBudget
	}
	return nil
}

// access is a compare, a range or a deletion.
type access struct {
	key, end []byte
	revision int64 // 0 for the current one
}

func accesses(txn *pb.TxnRequest) (all []access) {
	eachTxn(txn, func(t *pb.TxnRequest) {
		for _, c := range t.Compare {
			all = append(all, access{c.Key, c.RangeEnd, 0})
		}
	})
	eachOp(txn, func(op *pb.RequestOp) {
		if r := op.GetRequestRange(); r != nil {
			all = append(all, access{r.Key, r.RangeEnd, r.Revision})
		} else if d := op.GetRequestDeleteRange(); d != nil {
			all = append(all, access{d.Key, d.RangeEnd, 0})
		}
	})
	return all
}

// rangeEnd converts the end of a range from etcd's API to package mvcc: nil for one key, and empty for no end.
func rangeEnd(end []byte) []byte {
	switch {
	case len(end) == 0:
		return nil
	case openEnded(end):
		return []byte{}
	}
	return end
}

// chargeRanges charges for the keys and revisions that a transaction's compares, ranges and deletions visit.
func (v *View) chargeRanges(b *budget, txn *pb.TxnRequest) error {
	if !b.limited() {
		return nil
	}
	all := accesses(txn)
	if err := v.chargeHistory(b, all); err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(a access) bool { return len(a.end) == 0 })
	var worst int64
	for _, a := range all {
		worst += a.weight() * v.backend.Entries()
	}
	if worst <= b.left/2 { // counting would cost as much as executing, and half the budget is left in any case
		return nil
	}
	for _, a := range all { // these first, because they are cheaper to count
		if err := b.spend(a.weight() * v.backend.Deleted(a.key, rangeEnd(a.end))); err != nil {
			return err
		}
	}
	for _, a := range all {
		live, err := v.kv.Range(context.Background(), a.key, rangeEnd(a.end), mvcc.RangeOptions{CountOnly: true})
		if err == nil {
			err = b.spend(a.weight() * int64(live.Count))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// weight is the units that each key in the range costs.
func (a access) weight() int64 { return int64(1 + len(a.end)/endBytesPerUnit) }

// chargeHistory charges for reads at earlier revisions, for which the index passes over each key's later revisions.
// Reads of distinct single keys pass over the history once at most, together.
func (v *View) chargeHistory(b *budget, all []access) error {
	oldest, passes, keys := int64(math.MaxInt64), int64(0), map[string]bool{}
	for _, a := range all {
		if a.revision <= 0 || a.revision > v.kv.Rev() || a.revision < v.kv.FirstRev() { // the last two fail
			continue
		}
		if oldest = min(oldest, a.revision); len(a.end) > 0 || keys[string(a.key)] {
			passes++
		}
		keys[string(a.key)] = true
	}
	if passes <= 1 {
		return nil
	}
	return b.spend(passes * v.History().After(oldest) / revisionsPerUnit)
}
