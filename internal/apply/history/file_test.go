package history

import (
	"io"
	"slices"
	"syscall"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/vfs"
)

// mixedOrdinals returns ordinals of which every fourth has an update, and the others are no-ops.
func mixedOrdinals(count uint64) (all []app.Record) {
	for o := range count {
		r := app.Record{Epoch: 1, Ordinal: o + 1, Index: 1, Total: 1, Time: int64(o) * 1e6}
		if o%4 == 1 {
			r.Origin, r.Seq, r.Payload = 1, o, []byte("update")
		}
		all = append(all, r)
	}
	return all
}

// fillFile is a run of a replica that has a checkpoint every four ordinals. It returns the newest one.
func fillFile(o Options, all []app.Record) (through uint64) {
	f, err := Open(o)
	if err != nil {
		return o.Through
	}
	defer f.Close()
	for batch := range slices.Chunk(all, 4) {
		if f.Add(batch) == nil && f.Sync() == nil {
			o.Through = max(o.Through, batch[3].Ordinal)
		}
	}
	return o.Through
}

// covers reports whether a file covers its checkpoint, and requires that it then has the right records.
func covers(t *testing.T, o Options, all []app.Record) bool {
	t.Helper()
	f, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var chain app.Chain
	for _, r := range all[:o.Through] {
		chain.Add(r)
	}
	if _, err := io.ReadAll(f.Through(o.Through, 0, chain.Sum)); err != nil && f.Covers(o.Through) {
		t.Fatal(err)
	}
	return f.Covers(o.Through)
}

// Each file operation fails in turn. The replica restarts, with or without a power loss, and loses power later.
func TestSyncedRecordsSurvive(t *testing.T) {
	all := mixedOrdinals(16)
	for run, injected := 2, true; injected; run++ {
		m, o := memfs.New("/disk"), Options{Path: "/disk/history"}
		unmount := vfs.Mount("/disk", m)
		injected = false
		m.SetHook(func(op memfs.Op) error {
			if op.N != run/2 {
				return nil
			}
			injected = true
			return syscall.EIO
		})
		o.Through = fillFile(o, all[:12])
		if m.SetHook(nil); run%2 == 0 {
			m.PowerLoss(nil)
			m.Restart()
		}
		early := covers(t, o, all)
		o.Through = fillFile(o, all)
		m.PowerLoss(nil)
		if m.Restart(); !early || o.Through != 16 || !covers(t, o, all) {
			t.Errorf("run %d has lost records", run)
		}
		unmount()
	}
}

func TestDamageIsFoundAtOpen(t *testing.T) {
	m, o, all := memfs.New("/disk"), Options{Path: "/disk/history"}, mixedOrdinals(8)
	defer vfs.Mount("/disk", m)()
	o.Through = fillFile(o, all)
	size := len(m.Bytes(o.Path))
	for at := range size {
		if err := m.Damage(o.Path, int64(at)); err != nil || covers(t, o, all) || len(m.Bytes(o.Path)) != size {
			t.Fatalf("damage at byte %d is overlooked, or Open has changed the file: %v", at, err)
		}
		if fillFile(o, all); !covers(t, o, all) {
			t.Fatalf("damage at byte %d is not repaired by a replay", at)
		}
	}
}

// No-ops take little space, and count as little in the next epoch, although its checkpoint has them in full.
func TestNoOpsAreCompact(t *testing.T) {
	f := InMemory(1000 * noOpSize)
	for o := range int64(1000) {
		if err := f.Add([]app.Record{{Ordinal: uint64(o + 1), Index: 1, Total: 1, Time: o * 1e6}}); err != nil {
			t.Fatal(err)
		}
	}
	records, err := f.Records()
	r := NewReader(records)
	batch, _ := r.Batch(app.Position{}, 2000, 1<<20)
	if err != nil || len(batch) != 1000 || f.written > 4000 || r.Bytes() != f.Size() {
		t.Errorf("%d records in %d bytes count %d, and later %d: %v", len(batch), f.written, f.Size(), r.Bytes(), err)
	}
}
