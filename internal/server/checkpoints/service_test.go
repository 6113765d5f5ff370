package checkpoints

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/transport/memory"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/transport"
)

// needs is a host whose restart needs these checkpoints.
type needs []uint64

func (n needs) Needed() []uint64 { return n }

// rig is the services of a cluster without its hosts.
type rig struct {
	t    *testing.T
	dir  string
	net  *memory.Network
	mode config.StorageMode
}

func newRig(t *testing.T) *rig {
	return &rig{t, testcluster.New(t, testcluster.Options{F: 1}).Dir, memory.NewNetwork(4), config.StorageEphemeral}
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

const testMemory = 8 << 20

func newApplier(id int) *delivery.Applier {
	return delivery.NewApplier(app.Func(nil), delivery.NewRecords(id, 1, 1<<20, 1<<20))
}

// open runs the service of a replica until the test ends.
func (r *rig) open(id int) *Service {
	cfg := must(config.Load(filepath.Join(r.dir, fmt.Sprint("r", id))))
	cfg.Node.Storage.Mode = r.mode
	s := must(Open(Options{Config: cfg, Shared: must(host.NewShared(cfg.Cluster)),
		Storage: &Storage{memory: snapshot.NewMemory(testMemory)}, Applier: newApplier(id),
		Transport: r.net.Endpoint(id),
		Log:       slog.New(slog.DiscardHandler), Post: func(func(*host.Host, clock.Instant)) {}}))
	must(0, s.o.Applier.Enter(delivery.Options{Self: group.ID(id), Epoch: 1, Running: 1, Owner: delivery.NopOwner{},
		Checkpoints: s, Log: s.o.Log}))
	must(0, s.o.Transport.Start(func(from int, _ transport.Class, b []byte) { s.Deliver(group.ID(from), b) }))
	go s.Run()
	r.t.Cleanup(func() {
		s.Stop()
		must(0, s.o.Transport.Close())
	})
	return s
}

// want has the host ask for a checkpoint.
func want(s *Service, ordinal uint64) *delivery.Due {
	state := &effect.State{Ordinal: ordinal, Vector: make(wire.Vector, 4)}
	s.step(func(k *keeper.Keeper) { k.Executed(needs{}, &effect.Delivery{Ordinal: ordinal, State: state}) })
	return &delivery.Due{State: state, Delivered: ordinal, Records: 1}
}

// slow is a snapshot that takes a minute.
type slow struct{ released atomic.Int32 }

func (*slow) WriteTo(w io.Writer) (int64, error) {
	<-time.After(time.Minute)
	return app.Bytes([]byte("state")).WriteTo(w)
}

func (s *slow) Release() { s.released.Add(1) }

type panicking struct{ slow }

func (*panicking) WriteTo(io.Writer) (int64, error) { panic("test") }

// A write yields once the application has reached a later checkpoint. One that fails does not affect the next.
func TestCheckpointGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, taken := newRig(t).open(1), new(slow)
		s.Make(want(s, 100), taken)
		if synctest.Wait(); !s.WritingSince().Equal(time.Now()) {
			t.Errorf("writing since %v", s.WritingSince())
		}
		unwanted, next := want(s, 150), want(s, 200)
		s.Make(unwanted, taken)
		s.Make(next, taken)
		<-time.After(time.Hour)
		s.Make(want(s, 300), new(panicking))
		synctest.Wait()
		s.Make(want(s, 400), nil)
		synctest.Wait()
		stats, _ := s.Stats()
		if stats.Made != 2 || stats.Skipped != 2 || !s.Has(200) || !s.Has(400) || taken.released.Load() != 3 ||
			!s.WritingSince().IsZero() {
			t.Errorf("%+v, %d snapshots released", stats, taken.released.Load())
		}
	})
}

func TestSnapshotAfterStopIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, taken := newRig(t).open(1), new(slow)
		s.Stop()
		synctest.Wait()
		s.Make(want(s, 8), taken)
		if s.Sketch(&delivery.Due{Sketch: true}, taken); taken.released.Load() != 2 {
			t.Errorf("%d of 2 snapshots were released", taken.released.Load())
		}
	})
}

// A joining replica has no room for the state at first. It reports that, and fetches the state once there is room,
// although its peers have named the checkpoint only once.
func TestFailedFetchIsNeverRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		peer, s, asked := r.open(1), r.open(2), 0
		peer.Make(want(peer, 7), app.Bytes([]byte("state")))
		synctest.Wait()
		filler := must(snapshot.Create(s.o.Storage.memory, "filler", testMemory))
		s.o.Newest = func(context.Context) (transfer.Target, bool) {
			asked++
			return peer.At(7), asked == 1
		}
		go s.FetchInitial()
		if <-time.After(time.Minute); s.Has(7) || s.CheckRoom() == nil {
			t.Fatalf("without room: stored %v, %v", s.Has(7), s.CheckRoom())
		}
		must(0, errors.Join(filler.Close(), s.o.Storage.memory.Remove("filler")))
		if <-time.After(10 * time.Second); s.Newest() != peer.At(7) || s.CheckRoom() != nil {
			t.Errorf("with room: newest %v, %v", s.Newest(), s.CheckRoom())
		}
		got, _ := s.Stats()
		if want, _ := peer.Stats(); got.Bytes == 0 || got.Bytes != want.Bytes {
			t.Errorf("the check for space expects %d bytes after the transfer, want %d", got.Bytes, want.Bytes)
		}
	})
}
