package snapshot

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/state/merkle"
)

func mustDo(b *testing.B, err error) {
	if err != nil {
		b.Helper()
		b.Fatal(err)
	}
}

// BenchmarkWrite makes checkpoints of an app.Pages on the real disk, after some random writes of 8 bytes. The time
// includes the syncs, but not the deletion of old blocks.
func BenchmarkWrite(b *testing.B) {
	for _, c := range []struct{ mib, writes int64 }{{10, 2000}, {256, 20}, {256, 2000}} {
		b.Run(fmt.Sprintf("MiB=%d/writes=%d", c.mib, c.writes), func(b *testing.B) {
			s, err := Open(Options{Dir: b.TempDir()})
			mustDo(b, err)
			var state app.Pages
			ordinal, written, rng := uint64(0), int64(0), rand.New(rand.NewPCG(1, 1))
			change := func(at int64) {
				_, err := state.WriteAt(binary.LittleEndian.AppendUint64(nil, rng.Uint64()), at)
				mustDo(b, err)
			}
			checkpoint := func() {
				b.StopTimer()
				for range c.writes {
					change(rng.Int64N(c.mib<<20 - 8))
				}
				mustDo(b, s.Keep(ordinal))
				b.StartTimer()
				ordinal++
				w, err := s.Begin(ordinal)
				taken, failed := state.Snapshot()
				mustDo(b, errors.Join(err, failed, w.EndHead()))
				_, err = taken.WriteTo(w)
				taken.Release()
				_, failed = w.Commit()
				mustDo(b, errors.Join(err, failed))
				_, written = w.Cost()
			}
			for at := c.mib<<20 - 8; at > 0; at -= app.PageBytes {
				change(at)
			}
			checkpoint()
			checkpoint()
			for b.Loop() {
				checkpoint()
			}
			b.ReportMetric(float64(written)/1e6, "MB-written/op")
		})
	}
}

// BenchmarkLargeList opens a store with the 100,000 blocks of a 25 GB snapshot, and makes checkpoints without changes.
// Only the blocks that those recheck have any content.
func BenchmarkLargeList(b *testing.B) {
	const count = 100_000
	o := Options{Dir: b.TempDir()}
	s, err := Open(o)
	mustDo(b, errors.Join(err, os.Mkdir(s.blocks.dir, 0o700)))
	l := &list{format: Format, manifest: merkle.Manifest{Ordinal: 1, BlockSize: merkle.Size,
		TotalBytes: count * merkle.Size}}
	page := func(i int) []byte { return binary.LittleEndian.AppendUint64(make([]byte, merkle.Size-8), uint64(i)) }
	for i := range count {
		leaf, content := merkle.Leaf(fmt.Append(nil, i)), []byte(nil)
		if newRecheck(2, count).due(i) {
			leaf, content = merkle.Leaf(page(i)), page(i)
		}
		l.leaves = append(l.leaves, leaf)
		mustDo(b, os.WriteFile(s.blocks.path(leaf), content, 0o600))
	}
	l.manifest.Root = merkle.Root(l.leaves)
	mustDo(b, writeFile(s.disk, o.Dir+"/"+completeName(1), l.write))
	s, err = Open(o)
	mustDo(b, err)
	b.Run("open", func(b *testing.B) {
		for b.Loop() {
			s, err = Open(o)
			mustDo(b, err)
		}
	})
	b.Run("checkpoint", func(b *testing.B) {
		for b.Loop() {
			w, err := s.Begin(2) // it replaces the previous one
			mustDo(b, errors.Join(err, w.EndHead()))
			for i, leaf := range l.leaves {
				mustDo(b, app.WritePage(w, leaf, func() ([]byte, error) { return page(i), nil }))
			}
			_, err = w.Commit()
			mustDo(b, err)
		}
	})
}
