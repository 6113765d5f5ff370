package equal

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

// usual is how many operations there are unless the environment says more.
const usual = 800

func setting(name string, otherwise int) int {
	return must(strconv.Atoi(cmp.Or(os.Getenv(name), strconv.Itoa(otherwise))))
}

func newPair(t *testing.T, seed int) *pair {
	t.Parallel()
	return &pair{dice: dice{Rand: rand.New(rand.NewPCG(uint64(seed), 0)), revision: 1}, ctx: t.Context(),
		etcd: dial(t, startEtcd(t)), front: dial(t, startFront(t)), began: time.Now(),
		watches: map[int64]*pb.WatchCreateRequest{}, seen: map[string]int{}}
}

func TestAnswersAreEtcds(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	seed, operations := setting("PRIME_ETCD_SEED", 1), setting("PRIME_ETCD_OPERATIONS", usual)
	p := newPair(t, seed)
	if err := p.run(operations); err != nil {
		t.Fatalf("seed %d, after %d operations, at revision %d, compacted at %d: %v", seed, p.operations, p.revision,
			p.compacted, err)
	}
	t.Logf("%d operations, %d revisions", p.operations, p.revision)
	for _, what := range slices.Sorted(maps.Keys(p.seen)) {
		t.Logf("%6d %s", p.seen[what], what)
	}
	for _, what := range []string{"Put", "Txn", "Range", "RangeStream", "DeleteRange", "Compact", "HashKV", "Watch",
		"events", "LeaseGrant", "LeaseRevoke", rpctypes.ErrCompacted.Error(), rpctypes.ErrFutureRev.Error(),
		rpctypes.ErrDuplicateKey.Error(), rpctypes.ErrLeaseNotFound.Error(), rpctypes.ErrEmptyKey.Error()} {
		if p.seen[what] == 0 {
			t.Errorf("the run had no %q", what)
		}
	}
}

// One wrong answer of the front, of whatever kind, fails the run.
func TestOneWrongAnswerIsFound(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for name, falsify := range map[string]func(proto.Message, *error) bool{
		"a version in a nested transaction": func(m proto.Message, _ *error) bool {
			r, _ := m.(*pb.TxnResponse)
			for _, outer := range r.GetResponses() {
				for _, inner := range outer.GetResponseTxn().GetResponses() {
					if kvs := inner.GetResponseRange().GetKvs(); len(kvs) > 0 {
						kvs[0].Version++
						return true
					}
				}
			}
			return false
		},
		"another error": func(_ proto.Message, err *error) bool {
			if !errors.Is(*err, rpctypes.ErrGRPCFutureRev) {
				return false
			}
			*err = rpctypes.ErrGRPCCompacted
			return true
		},
		"a lost event": func(m proto.Message, _ *error) bool {
			r, _ := m.(*pb.WatchResponse)
			if len(r.GetEvents()) == 0 {
				return false
			}
			r.Events = r.Events[1:]
			return true
		},
	} {
		t.Run(name, func(t *testing.T) {
			p, done := newPair(t, 1), false
			p.front.falsify = func(m proto.Message, err error) error {
				done = done || falsify(m, &err)
				return err
			}
			if err := p.run(usual); !done || !errors.Is(err, errDiffer) {
				t.Fatalf("falsified: %v; the run ended with: %v", done, err)
			}
		})
	}
}

// run begins with a watch of everything, which has the id 0 and stays.
func (p *pair) run(operations int) error {
	err := p.watch(&pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, PrevKv: true})
	for err == nil && p.operations < operations {
		switch n := p.IntN(1000); {
		case n < 15:
			err = p.compact()
		case n < 50:
			err = p.changeWatches()
		case n < 53:
			err = p.underAlarm()
		case n < 55:
			err = p.large()
		case n < 56 && operations > usual:
			err = p.letLeaseEnd()
		default:
			err = p.any()
		}
	}
	if err == nil {
		err = cmp.Or(p.settle(), p.do(hash(0)))
	}
	return err
}

// any does an operation, unless docs/etcd/reference.md says that a front answers it otherwise.
func (p *pair) any() error {
	o := p.operation()
	switch r := o.request.(type) {
	case *pb.TxnRequest:
		if errors.Is(store.Check(&pb.InternalRaftRequest{Txn: r}), rpctypes.ErrGRPCDuplicateKey) {
			return p.refusedByFront(r)
		}
	case *pb.RangeRequest:
		if o.method == pb.KV_RangeStream_FullMethodName && r.SortTarget != 0 && r.SortOrder == 0 {
			p.seen["sent to neither: a stream is sorted, and etcd's parts do not add up"]++
			return nil
		}
	}
	return p.do(o)
}

func (p *pair) refusedByFront(r *pb.TxnRequest) error {
	// etcd checks a branch that it does not take, too.
	untaken := &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}}}
	if _, err := p.etcd.call(p.ctx, txn(untaken)); errors.Is(err, rpctypes.ErrGRPCDuplicateKey) {
		return p.do(txn(r))
	}
	if _, twice := writesOf(r); !twice {
		return differ(r, "no key is written twice", rpctypes.ErrGRPCDuplicateKey)
	}
	p.seen["sent to neither: a key is written twice, and etcd overlooks it"]++
	return nil
}

// writesOf lists the puts and deletions of a transaction, and says whether one run of it could put a key and also write
// it otherwise. It tries all pairs, so as not to share a mistake with the store's check.
func writesOf(r *pb.TxnRequest) (all []*pb.RequestOp, twice bool) {
	hits := func(a, b *pb.RequestOp) bool {
		key, d := a.GetRequestPut().GetKey(), b.GetRequestDeleteRange()
		return key != nil && (bytes.Equal(key, b.GetRequestPut().GetKey()) ||
			len(d.GetRangeEnd()) == 0 && bytes.Equal(key, d.GetKey()) ||
			string(key) >= string(d.GetKey()) && (string(d.GetRangeEnd()) == "\x00" || string(key) < string(d.GetRangeEnd())))
	}
	for _, branch := range [][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		var before []*pb.RequestOp
		for _, op := range branch {
			own, inside := writesOf(op.GetRequestTxn())
			own, twice = append(own, op), twice || inside
			for _, a := range own {
				twice = twice || slices.ContainsFunc(before, func(b *pb.RequestOp) bool { return hits(a, b) || hits(b, a) })
			}
			before = append(before, own...)
		}
		all = append(all, before...)
	}
	return all, twice
}

// compact lets the watches catch up first, and etcd finish: what either would lose otherwise depends on timing.
func (p *pair) compact() error {
	if err := p.settle(); err != nil {
		return err
	}
	r := &pb.CompactionRequest{Revision: p.someRevision(), Physical: true}
	return cmp.Or(p.do(operation{pb.KV_Compact_FullMethodName, r, &pb.CompactionResponse{}}), p.do(hash(r.Revision)))
}

func (p *pair) changeWatches() error {
	if len(p.watches) < 10 {
		return p.watch(p.dice.watch())
	}
	err := p.settle()
	for _, id := range slices.Sorted(maps.Keys(p.watches))[1:] {
		if err == nil && p.oneIn(2) {
			err = p.cancel(id)
		}
	}
	return err
}

func (p *pair) underAlarm() error {
	kind := pick(&p.dice, pb.AlarmType_NOSPACE, pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT, pb.AlarmType_NONE)
	err := p.do(alarm(pb.AlarmRequest_ACTIVATE, kind))
	for range 10 {
		if err == nil {
			err = p.any()
		}
	}
	return cmp.Or(err, p.do(alarm(pb.AlarmRequest_GET, pb.AlarmType_NONE)), p.do(alarm(pb.AlarmRequest_DEACTIVATE, kind)))
}

// large puts a value that is ordered in parts, or is too large, and overwrites it so that not every range carries it.
func (p *pair) large() error {
	key, size := p.key(), pick(&p.dice, 1_200_000, 1_600_000)
	return cmp.Or(p.do(put(&pb.PutRequest{Key: key, Value: bytes.Repeat([]byte{'v'}, size)})),
		p.do(put(&pb.PutRequest{Key: key, PrevKv: true})))
}

// letLeaseEnd takes seconds, so the usual run does without.
func (p *pair) letLeaseEnd() error {
	const id = 100
	var puts []*pb.RequestOp
	for _, i := range p.Perm(4) {
		puts = append(puts, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{Key: fmt.Appendf(nil, "c%d", i), Lease: id}}})
	}
	if err := cmp.Or(p.do(grant(id, 3)), p.do(txn(&pb.TxnRequest{Success: puts}))); err != nil {
		return err
	}
	p.seen["leases that have run out"]++
	p.revision++
	_, err := p.exchange(nil, func(r *pb.WatchResponse) bool {
		return r.WatchId == 0 && slices.ContainsFunc(r.Events, func(e *mvccpb.Event) bool {
			return e.Kv.ModRevision == p.revision
		})
	})
	return err
}
