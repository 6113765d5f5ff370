package store

import (
	"bytes"
	"context"
	"errors"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/ops/etcdconf"
)

// inCluster returns a group with a cluster ID that starts from a backup, or empty if that is nil.
func inCluster(t *testing.T, id byte, now time.Time, backup []byte) *group {
	g := newGroup(t, 2)
	g.now = now
	for _, s := range append(g.replicas, g.front) {
		if s.o.Cluster[0] = id; backup != nil {
			if err := s.Restore(bytes.NewReader(backup)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return g
}

// raise executes a Raise request, and returns the revision after it.
func (g *group) raise(mode RaiseMode, clock time.Time) int64 {
	g.t.Helper()
	if err := g.execute(Raise(mode, 0, clock)).Err; err != nil || g.front.RolledBack(0) {
		g.t.Fatalf("raise: %v; rolled back: %t", err, g.front.RolledBack(0))
	}
	g.same()
	return g.revision()
}

func (g *group) readAt(revision int64) error {
	_, err := g.front.View().KV.Range(context.Background(), []byte("a"), nil, mvcc.RangeOptions{Rev: revision})
	return err
}

// TestRestoreRaisesRevision restores two backups twice each, a second apart. The second backup is of a restored store.
func TestRestoreRaisesRevision(t *testing.T) {
	g := inCluster(t, 1, time.Unix(1_800_000_000, 0), nil)
	g.must(grantLease(7, 100))
	g.must(put("a", []byte("old"), 0))
	g.must(put("a", nil, 7))
	if before := g.revision(); g.raise(RaiseIfRolledBack, g.now) != before {
		t.Fatal("the revision of the original cluster was raised")
	}
	backup := saved(t, g.front)
	for id := byte(2); id <= 5; id++ {
		if id == 4 {
			backup = saved(t, g.front)
		}
		g.must(put("lost", nil, 0))
		seen := g.revision()
		g = inCluster(t, id, g.now.Add(time.Second), backup)
		g.pass(time.Millisecond)
		if g.same(); !g.front.RolledBack(0) {
			t.Fatalf("cluster %d: the restore is not detected", id)
		}
		raised := g.raise(RaiseIfRolledBack, g.now)
		if err := g.readAt(seen + 1); !errors.Is(err, mvcc.ErrCompacted) || g.readAt(raised) != nil {
			t.Fatalf("cluster %d at revision %d: a read at %d: %v", id, raised, seen+1, err)
		}
		if g.raise(RaiseIfRolledBack, g.now) != raised {
			t.Fatal("a second frontend raised the revision again")
		}
		if l, _ := g.front.View().Lease(7, true); len(l.Keys) != 1 {
			t.Fatalf("the lease: %+v", l)
		}
		g.has("a")
	}
}

func TestRaiseModes(t *testing.T) {
	old := inCluster(t, 1, time.Unix(1_800_000_000, 0), nil)
	old.must(put("a", nil, 0))
	old.must(put("a", nil, 0))
	g := inCluster(t, 2, old.now, saved(t, old.front))
	if g.raise(RaiseNever, g.now) != 3 || g.readAt(2) != nil {
		t.Fatal("the history was not kept")
	}
	if got := g.raise(RaiseAlways, time.Unix(0, 0)); got != 3+fallbackStep {
		t.Errorf("with a clock that is behind: %d", got)
	}
	if got := g.raise(RaiseAlways, time.UnixMicro(math.MaxInt64)); got != 6_431_040_000_100 {
		t.Errorf("with a clock that is ahead: %d", got)
	}
	for _, r := range []Request{Raise(RaiseChecked+1, 0, g.now), Raise(RaiseAlways, 1, g.now), {raiseKind}} {
		if err := g.execute(r).Err; err != errNoRequest {
			t.Errorf("%x: %v", r, err)
		}
	}
	// A forced reconfiguration began epoch 5.
	before, update := g.revision(), EncodeUpdate(g.now, []Item{{1, Raise(RaiseIfRolledBack, 5, g.now)}})
	for range 2 {
		g.front.Deliver([]app.Record{{Epoch: 6, Origin: 1, Client: frontKey, Time: g.now.UnixNano(), Payload: update}})
		if g.revision() != before+fallbackStep || g.front.RolledBack(5) || !g.front.RolledBack(7) {
			t.Errorf("revision %d after %d", g.revision(), before)
		}
	}
}

func TestCheckedEpoch(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	s := inCluster(t, 1, now, nil).front
	if err := s.Version(1, 0); err != nil {
		t.Fatal(err)
	}
	if _, known := s.CheckedEpoch(); known {
		t.Error("an epoch is checked before the first record")
	}
	check := func(s *Store, in, epoch uint32) (uint32, bool) {
		update := EncodeUpdate(now, []Item{{1, Raise(RaiseChecked, epoch, now)}})
		s.Deliver([]app.Record{{Epoch: in, Origin: 1, Client: frontKey, Time: now.UnixNano(), Payload: update}})
		return s.CheckedEpoch()
	}
	// Version 1 begins in epoch 5. Requests for a future epoch and for an earlier one have no effect.
	for _, step := range []struct{ in, epoch, want uint32 }{{5, 6, 4}, {8, 7, 7}, {8, 5, 7}} {
		if got, known := check(s, step.in, step.epoch); got != step.want || !known || s.View().KV.Rev() != 1 {
			t.Errorf("%+v: epoch %d, %t, revision %d", step, got, known, s.View().KV.Rev())
		}
	}
	restored := inCluster(t, 2, now, saved(t, s)).front
	if _, known := check(restored, 9, 9); known || !restored.RolledBack(0) {
		t.Error("a restore is no longer detected")
	}
}

func TestVersion0KeepsRevisions(t *testing.T) {
	old := inCluster(t, 1, time.Unix(1_800_000_000, 0), nil)
	old.version = 0
	old.must(put("a", nil, 0))
	g := inCluster(t, 2, old.now, saved(t, old.front))
	g.version = 0
	if err := g.execute(Raise(RaiseAlways, 0, g.now)).Err; err != ErrVersion {
		t.Errorf("in version 0: %v", err)
	}
	g.version = 1
	if g.raise(RaiseIfRolledBack, g.now) != 2 || g.raise(RaiseAlways, g.now) != g.now.UnixMicro() {
		t.Errorf("after the switch: revision %d", g.revision())
	}
}

// memberDatabase returns a database without a checksum, after edit has changed it.
func memberDatabase(t *testing.T, s *Store, edit func(keys, meta *bbolt.Bucket) error) string {
	t.Helper()
	path := t.TempDir() + "/db"
	if err := s.Export(path); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true})
	if err == nil {
		err = errors.Join(db.Update(func(tx *bbolt.Tx) error {
			return edit(tx.Bucket(schema.Key.Name()), tx.Bucket(schema.Meta.Name()))
		}), db.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func revisionKey(main int64) []byte {
	return mvcc.RevToBytes(mvcc.Revision{Main: main}, mvcc.NewRevBytes())
}

func TestImportMemberDatabase(t *testing.T) {
	from := newGroup(t, 0)
	for _, key := range "abca" {
		from.must(put(string(key), nil, 0))
	}
	g := newGroup(t, 1)
	torn := memberDatabase(t, from.front, func(keys, _ *bbolt.Bucket) error { return keys.Delete(revisionKey(3)) })
	if got, err := newGroup(t, 1).importFile(torn); err != nil || !strings.Contains(got.Repairs, "(first: revision 3)") {
		t.Errorf("a database with a gap: %+v, %v", got, err)
	}
	if err := os.Truncate(torn, 4*int64(os.Getpagesize())); err != nil {
		t.Fatal(err)
	}
	if _, err := g.importFile(torn); err == nil || !strings.Contains(err.Error(), "truncated") {
		t.Errorf("a truncated database: %v", err)
	}
	bumped := memberDatabase(t, from.front, func(keys, meta *bbolt.Bucket) error { // as etcdutl --bump-revision does
		return errors.Join(keys.Put(revisionKey(1005), nil), meta.Put(schema.ScheduledCompactKeyName, revisionKey(1005)))
	})
	got, err := g.importFile(bumped)
	if want := (Imported{Revision: 1005, Keys: 3, Repairs: got.Repairs}); err != nil || got != want {
		t.Fatalf("%+v, %v; want %+v", got, err, want)
	}
	g.must(put("d", nil, 0))
	if g.has("abcd"); g.revision() != 1006 || !errors.Is(g.readAt(5), mvcc.ErrCompacted) {
		t.Errorf("revision %d; a read at 5: %v", g.revision(), g.readAt(5))
	}
}

// Any file may lack revisions that clients have seen. The import raises the revision in its last request, so that
// an interruption leaves either an empty store or a raised one.
func TestImportRaisesRevision(t *testing.T) {
	from := newGroup(t, 0)
	for _, key := range "abca" {
		from.must(put(string(key), nil, 0))
	}
	member := memberDatabase(t, from.front, func(_, _ *bbolt.Bucket) error { return nil })
	errInterrupted := errors.New("interrupted")
	for version := range NewestVersion + 1 {
		var g *group
		load := func(path string, interrupt bool) (Imported, error) {
			raise := func(old int64) (int64, error) { return g.front.RaisedImport(old, g.now.AddDate(10, 0, 0)) }
			return ReadSnapshot(path, 5, 600_000, raise, func(r Request, _, _ int64) error {
				if interrupt && r[0] == endKind {
					return errInterrupted
				}
				defer g.same()
				return g.execute(r).Err
			})
		}
		g = newGroup(t, 1)
		g.version = version
		if _, err := load(member, true); !errors.Is(err, errInterrupted) || g.revision() != 1 {
			t.Fatalf("version %d: an interrupted import: %v, revision %d", version, err, g.revision())
		}
		got, err := load(member, false)
		if err != nil || got.Revision != 5 || got.Raised < fallbackStep || got.Raised > g.now.Add(time.Minute).UnixMicro() {
			t.Fatalf("version %d: %+v, %v", version, got, err)
		}
		g.must(put("d", nil, 0))
		if g.has("abcd"); g.revision() != got.Raised+1 || !errors.Is(g.readAt(6), mvcc.ErrCompacted) {
			t.Errorf("version %d: revision %d; a read at 6: %v", version, g.revision(), g.readAt(6))
		}
		g = newGroup(t, 1)
		g.version = version
		got, err = load(export(t, from.front), false)
		if err != nil || got.Raised < fallbackStep || g.revision() != got.Raised ||
			!errors.Is(g.readAt(6), mvcc.ErrCompacted) {
			t.Errorf("version %d: a snapshot with a checksum: %+v, %v", version, got, err)
		}
	}
}

func TestImportLargeValues(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for size, limit := range map[int]int{1_500_000: RequestBytes, 2_000_000: 2 << 20, 4 << 20: 5 << 20} {
		from, g := newGroup(t, 0), newGroup(t, 1)
		from.execute(SetLimits("", Limits{RequestBytes: MaxRequestBytes}))
		from.must(put("a", make([]byte, size), 0))
		path := export(t, from.front)
		if _, err := g.importFile(path); err != nil || g.front.View().Limits().RequestBytes != limit {
			t.Fatalf("%d bytes: %v, %+v", size, err, g.front.View().Limits())
		}
		g.must(put("a", make([]byte, size), 0))
		g = newGroup(t, 1)
		g.version = 0
		if _, err := g.importFile(path); (err != nil) != (size > 3<<20) {
			t.Errorf("%d bytes in version 0: %v", size, err)
		}
	}
}

// TestWhatPrimeKnowsOfTheStore checks the facts that prime join and prime restore rely on without linking the store.
func TestWhatPrimeKnowsOfTheStore(t *testing.T) {
	is, _, err := etcdconf.IsEtcdSnapshot(bytes.NewReader(saved(t, newGroup(t, 0).front)))
	if !is || err != nil || etcdconf.EtcdVersion != NewestVersion {
		t.Errorf("snapshot recognized: %t, %v; new clusters get version %d", is, err, etcdconf.EtcdVersion)
	}
}
