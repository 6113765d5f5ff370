package checkpoints

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
)

// A checkpoint that somebody fetches stays, whatever else is needed or asked for.
func TestFetchedCheckpointStays(t *testing.T) {
	for name, run := range map[string]struct{ needed, fetched, stay []uint64 }{
		"a start needs two":          {[]uint64{8, 9}, []uint64{1}, []uint64{1, 8}},
		"a liar asks for the newest": {[]uint64{9}, []uint64{1, 9}, []uint64{1}},
		"askers push nothing out":    {[]uint64{1, 9}, []uint64{2, 3, 4, 5, 6, 7}, []uint64{1}},
	} {
		t.Run(name, func(t *testing.T) {
			store, err := snapshot.Open(snapshot.Options{Dir: "c", Disk: snapshot.NewMemory(1 << 30)})
			if err != nil {
				t.Fatal(err)
			}
			for o := uint64(1); o <= 9; o++ {
				w, _ := store.Begin(o, 1, 2, 3, 4, 5, 6)
				_, _ = w.Write([]byte("head"))
				if _, err := w.Commit(); err != nil {
					t.Fatal(err)
				}
			}
			storage := new(Storage)
			for i, o := range run.fetched {
				storage.Pins.Peer(time.Now(), group.ID(2+i), transfer.Request{Ordinal: o})
			}
			s := &Service{store: store, o: Options{Storage: storage, Applier: newApplier(1)}}
			s.agent = transfer.NewAgent(transfer.AgentOptions{})
			stable := &effect.Stable{Ordinal: 9}
			s.keeper.Handle(needs(run.needed), &host.Output{Output: effect.Output{Stable: stable}})
			s.prune()
			for _, o := range run.stay {
				if _, err := store.Get(o); err != nil {
					t.Error(err)
				}
			}
		})
	}
}
