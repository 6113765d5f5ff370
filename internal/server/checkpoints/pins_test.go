package checkpoints

import (
	"slices"
	"testing"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/wait"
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
			agent := func(self group.ID, send func(group.ID, []byte)) (*transfer.Agent, *snapshot.Store) {
				s, err := snapshot.Open(snapshot.Options{Dir: "c", Disk: snapshot.NewMemory(1 << 30)})
				if err != nil {
					t.Fatal(err)
				}
				a := transfer.NewAgent(transfer.AgentOptions{Send: send, Failed: func(transfer.Target, error) {},
					Fetch: transfer.Options{Self: self, N: 7, F: 2, Session: 1, Store: s},
					Serve: transfer.ServerOptions{N: 7, Store: s}})
				go a.Run(t.Context())
				return a, s
			}
			server, store := agent(1, func(group.ID, []byte) {})
			targets := map[uint64]transfer.Target{}
			for o := uint64(1); o <= 9; o++ {
				w, _ := store.Begin(o, 1, 2, 3, 4, 5, 6)
				_, _ = w.Write([]byte("head"))
				m, err := w.Commit()
				if err != nil {
					t.Fatal(err)
				}
				targets[o] = transfer.Target{Ordinal: o, Digest: m.Digest()}
			}
			for i, o := range run.fetched {
				self := group.ID(2 + i)
				a, _ := agent(self, func(_ group.ID, b []byte) { server.Deliver(t.Context(), self, b) })
				a.Fetch(targets[o])
			}
			wait.Until(t, "the fetched checkpoints are in use", func() bool {
				return slices.Equal(server.InUse(), run.fetched)
			})
			s := &Service{store: store, agent: server, o: Options{Records: delivery.NewRecords(1, 1, 1, 1)}}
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
