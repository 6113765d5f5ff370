package store

import (
	"context"
	"math"

	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
)

// responseBytes is how much the ranges of a transaction may return. The last of them may go beyond it.
const responseBytes = 256 << 20

// guardedKV is the store as one request at a time uses it.
type guardedKV struct {
	mvcc.KV
	returned int // bytes that the ranges of this request have
}

func (g *guardedKV) Write(trace *traceutil.Trace) mvcc.TxnWrite {
	return &guardedTxn{TxnWrite: g.KV.Write(trace), kv: g}
}

// guardedTxn does not end if a call has not returned. etcd ends some transactions while it panics, and watchers would
// see changes that are then taken back.
type guardedTxn struct {
	mvcc.TxnWrite
	kv     *guardedKV
	inside bool
}

func (t *guardedTxn) Put(key, value []byte, id lease.LeaseID) (revision int64) {
	t.inside = true
	revision = t.TxnWrite.Put(key, value, id)
	t.inside = false
	return revision
}

func (t *guardedTxn) DeleteRange(key, end []byte) (n, revision int64) {
	t.inside = true
	n, revision = t.TxnWrite.DeleteRange(key, end)
	t.inside = false
	return n, revision
}

func (t *guardedTxn) Range(ctx context.Context, key, end []byte, o mvcc.RangeOptions) (*mvcc.RangeResult, error) {
	return guardedRead{t.TxnWrite, t.kv}.Range(ctx, key, end, o)
}

func (g *guardedKV) Read(mode mvcc.ReadTxMode, trace *traceutil.Trace) mvcc.TxnRead {
	return guardedRead{g.KV.Read(mode, trace), g}
}

type guardedRead struct {
	mvcc.TxnRead
	kv *guardedKV
}

// Range counts what only goes into the response: etcd asks for the total of those ranges, and of no others.
func (t guardedRead) Range(ctx context.Context, key, end []byte, o mvcc.RangeOptions) (*mvcc.RangeResult, error) {
	if o.WithTotalCount && t.kv.returned > responseBytes {
		t.kv.returned = math.MaxInt
		return &mvcc.RangeResult{}, nil
	}
	result, err := t.TxnRead.Range(ctx, key, end, o)
	if err == nil && o.WithTotalCount {
		t.kv.returned += bytesOf(result) + keyOverhead*(result.Count-len(result.KVs)) // counting takes time, too
	}
	return result, err
}

// cutShort reports whether a range of this request was left out.
func (g *guardedKV) cutShort() bool { return g.returned == math.MaxInt }

func (t *guardedTxn) End() {
	if !t.inside {
		t.TxnWrite.End()
	}
}

const keyOverhead = 128

// bytesOf is about the memory that a result takes.
func bytesOf(r *mvcc.RangeResult) (n int) {
	for _, kv := range r.KVs {
		n += keyOverhead + len(kv.Key) + len(kv.Value)
	}
	return n
}
