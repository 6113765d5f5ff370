package world

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"flag"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/lab/storage/storagetest"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/storage"
)

var rewriteStored = flag.Bool("rewrite-stored", false, "regenerate ../testdata/stored.json.gz")

// storedLog is the log of a replica as some version of the program wrote it, and what the replica remembered then.
type storedLog struct {
	Replica    group.ID
	Began      wal.Began
	Records    []storage.Record
	Remembered []byte // an image
}

const storedFile = "../testdata/stored.json.gz"

// TestStoredLog: the log of an earlier version gives a replica that remembers what the one before did, and what it
// remembered is still written in the same way. Whoever changes a section gives it a new version, goes on to read the
// one before, and adds a file to this test instead of writing this one anew.
func TestStoredLog(t *testing.T) {
	t.Parallel()
	if *rewriteStored {
		writeStored(t)
	}
	var s storedLog
	readStored(t, &s)
	g := group.MustNew(1, 0)
	cfg := core.Config{Self: s.Replica, Group: g, Epoch: kernel.FirstEpoch, Incarnations: []uint32{1, 2, 3, 1},
		Wall: s.Began.Wall,
		Seed: s.Began.Seed, Limits: s.Began.Limits, Timing: s.Began.Timing}
	header := wire.Header{Sender: s.Replica, Epoch: kernel.FirstEpoch, Incarnation: cfg.Incarnations[s.Replica.Index()]}
	stored, _ := driver.ClusterLimits(s.Began.Limits)
	cluster, _ := driver.NewCluster(g, 6, stored, false) // the log has no rate limits
	shared, err := host.NewShared(cluster)
	if err != nil {
		t.Fatal(err)
	}
	by, limits := shared.Rules(), shared.Wire()
	kept, err := by.Read(s.Remembered, limits, cfg)
	if err != nil {
		t.Fatalf("what an earlier version remembered cannot be read: %v", err)
	}
	again := relived(t, &s, cfg, limits)
	if err := by.Same(again, kept.Core); err != nil {
		t.Errorf("the log of an earlier version gives another replica: %v", err)
	}
	if executed, _, _ := again.Progress(); executed < 5 || again.Status().View < 2 {
		t.Errorf("the log has %d ordinals, in view %d: it does not try what it should", executed, again.Status().View)
	}
	image, err := by.Take(kept, header)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(image.Append(nil), s.Remembered) {
		t.Error("what a replica remembers is written in another way than before, under the same version: give the section " +
			"a new one, and go on to read this one")
	}
}

// relived is the replica that a stored log gives.
func relived(t *testing.T, s *storedLog, cfg core.Config, limits wire.Limits) *core.Replica {
	t.Helper()
	log := storagetest.InMemory(t)
	if err := log.Commit(append([]storage.Record{s.Began.Record()}, s.Records...)); err != nil {
		t.Fatal(err)
	}
	c, err := core.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	var out effect.Output
	replay := wal.NewReplay(wire.Header{}, nil, limits, nil)
	err = replay.Run(log, func(e wal.Entry) error {
		out.Reset()
		err := c.Replay(e.Now, e.Input, e.Facts, &out)
		if err == nil {
			replay.Reminded(&e, out.Sends)
		}
		return err
	})
	if err != nil {
		t.Fatalf("the log of an earlier version cannot be read: %v", err)
	}
	return c
}

func readStored(t *testing.T, s *storedLog) {
	t.Helper()
	f, err := os.Open(filepath.FromSlash(storedFile))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(z)
	if err == nil {
		err = json.Unmarshal(text, s)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// writeStored runs a small world whose first leader is replaced, and stores the log of r2 in the middle of it.
func writeStored(t *testing.T) {
	t.Helper()
	const who = group.ID(2)
	o := Options{Seed: 4} // it has twins
	w, err := newWorld(&o, smallPlan("two-proposals"), nil)
	if err != nil {
		t.Fatal(err)
	}
	s, n := storedLog{Replica: who, Began: w.nodes[who.Index()].Settings.Log.Start.Began}, w.nodes[who.Index()]
	n.disk.twin.seen = func(r storage.Record) { s.Records = append(s.Records, r) }
	for e, ok := w.queue.Pop(); ok && e.At < lastFall && w.violation == nil; e, ok = w.queue.Pop() {
		w.now = e.At
		w.handle(&e)
	}
	if w.violation != nil {
		t.Fatal(w.violation.What)
	}
	image, err := w.setup.Rules.Take(&rules.Kept{Core: n.core().(*core.Replica)}, n.Header())
	if err != nil {
		t.Fatal(err)
	}
	s.Remembered = image.Append(nil)
	text, err := json.Marshal(&s)
	if err != nil {
		t.Fatal(err)
	}
	var packed bytes.Buffer
	z, _ := gzip.NewWriterLevel(&packed, gzip.BestCompression) // the level exists
	if _, err := z.Write(text); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.FromSlash(storedFile), packed.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}
