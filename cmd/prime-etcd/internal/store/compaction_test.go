package store

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
)

// churn writes 4,032 keys for each round three times, and then deletes those of the first round.
func (g *group) churn(rounds int) {
	for i := range 3 * rounds {
		g.must(manyPuts(i%rounds, 63, 0))
	}
	g.must(txn(deleteOp("app/0/", "app/00")))
	g.must(put("last", nil, 0))
}

func (g *group) finishCompaction() {
	for g.front.Compacting() {
		g.pass(CompactionPause)
	}
}

func (g *group) hash(revision int64) mvcc.KeyValueHash {
	g.t.Helper()
	h, _, err := g.front.View().HashKV(revision)
	if err != nil {
		g.t.Fatal(err)
	}
	return h
}

func (g *group) count(revision int64) (int, error) {
	r, err := g.front.View().KV.Range(context.Background(), []byte{0}, []byte{},
		mvcc.RangeOptions{Rev: revision, CountOnly: true})
	return r.Count, err
}

// A compaction takes bounded steps between requests. A replica that restores a snapshot after each step keeps the same
// state, and a second compaction does not restart the first.
func TestCompactionInSteps(t *testing.T) {
	long(t)
	const rounds, keys, mostPerStep = 6, 63 * 64, 20_000
	g := newGroup(t, 1)
	g.churn(rounds)
	first, last, b := g.revision()-3, g.revision(), g.front.View().backend
	before, stored := g.hash(first), b.Entries()
	g.must(compact(first))
	if g.refuses(compact(first), mvcc.ErrCompacted); b.Entries() != stored || g.front.Compacted(first) {
		t.Fatalf("the request itself removed %d of %d entries", stored-b.Entries(), stored)
	}
	g.must(compact(last))
	g.must(put("app/0/0/0", nil, 0)) // its tombstone is obsolete
	during, steps := g.hash(0), 0
	for ; g.front.Compacting(); steps++ {
		if _, err := g.count(last - 1); err != mvcc.ErrCompacted || g.front.View().KV.FirstRev() != last {
			t.Fatalf("step %d: a read before the compaction returns %v", steps, err)
		}
		if n, err := g.count(last); n != (rounds-1)*keys+1 || err != nil {
			t.Fatalf("step %d: %d keys, %v", steps, n, err)
		}
		g.same()
		if restored := g.replicas[0].View().backend; restored.Entries() != b.Entries() ||
			restored.Deleted(nil, nil) != b.Deleted(nil, nil) {
			t.Fatalf("step %d: a restored replica counts other entries for the budget", steps)
		}
		stored = b.Entries()
		if g.pass(CompactionPause); stored-b.Entries() > mostPerStep || steps > 20 {
			t.Fatalf("step %d removed %d entries", steps, stored-b.Entries())
		}
	}
	g.same()
	if steps < 3 || b.Entries() != (rounds-1)*keys+2 || b.Deleted(nil, nil) != 0 {
		t.Errorf("after %d steps: %d entries, %d deleted keys", steps, b.Entries(), b.Deleted(nil, nil))
	}
	if g.hash(0) != during || g.hash(first) != before {
		t.Error("HashKV depends on the progress of the compaction")
	}
}

// Steps follow ordered time, or the number of updates if time stands still. Version 0 has no steps.
func TestPaceOfACompaction(t *testing.T) {
	long(t)
	g := newGroup(t, 1)
	g.churn(6)
	g.must(compact(g.revision()))
	scanned := g.front.compactor.run.Scanned
	for updates := 1; g.front.compactor.run.Scanned == scanned; updates++ {
		if g.pass(0); (g.front.compactor.run.Scanned != scanned) != (updates == stepUpdates-1) {
			t.Fatalf("after %d more updates, the scan is at %v", updates, g.front.compactor.run.Scanned)
		}
	}
	g.version = 0
	if g.pass(0); g.front.Compacting() || g.front.View().backend.Entries() != 5*63*64+1 {
		t.Fatalf("version 0 goes on with %d entries", g.front.View().backend.Entries())
	}
	g.same()
}

// An export during a compaction has the same keys, and imports.
func TestExportDuringACompaction(t *testing.T) {
	long(t)
	from, to := newGroup(t, 0), newGroup(t, 0)
	from.churn(4)
	from.must(compact(from.revision()))
	for stored := from.front.View().backend.Entries(); from.front.View().backend.Entries() == stored; {
		from.pass(CompactionPause)
	}
	if !from.front.Compacting() {
		t.Fatal("the compaction is complete")
	}
	_, err := ReadSnapshot(export(t, from.front), 5, 600_000, nil, func(r Request, _, _ int64) error {
		return to.execute(r).Err
	})
	if err != nil || to.hash(0) != from.hash(0) {
		t.Fatalf("%v; hash %v, want %v", err, to.hash(0), from.hash(0))
	}
}

// The hash that is used during a compaction is etcd's.
func TestHashDuringACompactionIsEtcds(t *testing.T) {
	g := newGroup(t, 0)
	for i := range 120 {
		if key := fmt.Sprint(i * i % 3); i%7 < 3 {
			g.must(put(key, bytes.Repeat([]byte{1}, i), 0))
		} else {
			g.must(txn(deleteOp(key, "")))
		}
		if i%5 == 0 {
			g.do(compact(g.revision() - int64(i%3))) // it may be compacted already
		}
		v := g.front.View()
		for revision := max(v.KV.FirstRev(), 1); revision <= g.revision(); revision++ {
			want, _, err := v.kv.HashStorage().HashByRev(revision)
			if got := v.History().Hash(v.KV.FirstRev(), revision, false); err != nil || got != want.Hash {
				t.Fatalf("request %d, revision %d: %x, want %x (%v)", i, revision, got, want.Hash, err)
			}
		}
	}
}

func TestCompactedKeysMetric(t *testing.T) {
	value := func() float64 {
		families, _ := prometheus.DefaultGatherer.Gather()
		for _, f := range families {
			if f.GetName() == "etcd_debugging_mvcc_db_compaction_keys_total" {
				return f.Metric[0].Counter.GetValue()
			}
		}
		return 0
	}
	g, before := newGroup(t, 0), value()
	for _, r := range []*pb.InternalRaftRequest{put("k", nil, 0), put("k", nil, 0), put("k", nil, 0), compact(4)} {
		g.must(r)
	}
	if value()-before != 2 {
		t.Errorf("the counter grew by %v", value()-before)
	}
}

// A range in a write transaction fails below the compaction revision, both before and after etcd's store is trimmed.
func TestRangeInAWriteDoesNotDependOnTheTrim(t *testing.T) {
	g := newGroup(t, 0)
	for range 3 {
		g.must(put("a", nil, 0))
	}
	kv, first, trace := g.front.View().compacted, g.revision(), traceutil.Get(t.Context())
	if _, err := kv.Compact(trace, first); err != nil {
		t.Fatal(err)
	}
	for _, when := range []string{"before", "after"} {
		for revision, want := range map[int64]error{first - 1: mvcc.ErrCompacted, first: nil, 0: nil} {
			write := kv.Write(trace)
			_, err := write.Range(t.Context(), []byte("a"), nil, mvcc.RangeOptions{Rev: revision})
			if write.End(); err != want {
				t.Errorf("%s the trim, at revision %d: %v, want %v", when, revision, err, want)
			}
		}
		kv.trim(first)
	}
}
