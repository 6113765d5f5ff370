package checkpoints

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/keeper"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/state/transfer"
)

// inherit gives a service a resumed spool that names its base, and ends that spool.
func inherit(s *Service, base transfer.Target) {
	spool := reader.NewSpool(reader.SpoolOptions{News: func() {}},
		follower.Checkpoint{Ordinal: base.Ordinal, Digest: base.Digest})
	s.setSpool(spool, true)
	s.transfers(false)
	s.setSpool(nil, false)
	spool.Close()
}

// The base of a resumed spool may be of an earlier epoch. The core does not get it, also if the spool ends first.
func TestBaseOfADroppedSpool(t *testing.T) {
	for _, resumed := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := newRig(t).open(1)
			s.Make(want(s, 7), app.Bytes([]byte("state")))
			synctest.Wait()
			base := s.At(7)
			if resumed {
				inherit(s, base)
			}
			s.step(func(k *keeper.Keeper) {
				*k = keeper.Keeper{}
				k.Join(transfer.Target{Ordinal: 20, Digest: [32]byte{1}})
			})
			s.fetched(base, must(s.store.Get(7)))
			s.step(func(k *keeper.Keeper) {
				if offered := k.Lacks().Ordinal == 0; offered == resumed {
					t.Errorf("resumed %t: the core gets the checkpoint: %t", resumed, offered)
				}
			})
		})
	}
}

// oneOrdinal is the Owner of an applier whose core executes ordinal 1.
type oneOrdinal struct{ delivery.NopOwner }

func (oneOrdinal) Take([]effect.Delivery) []effect.Delivery { return []effect.Delivery{{Ordinal: 1}} }

// snapshotter is an application that is never called.
type snapshotter struct{ app.Snapshotter }

// After a restart, the base of the resumed spool can be the checkpoint that the application needs. With a replica
// down, that has only f+1 votes.
func TestAttestedBaseOfASpool(t *testing.T) {
	a := delivery.NewApplier(snapshotter{}, delivery.NewRecords(1, 1, 1<<20, 1<<20))
	s, base := &Service{o: Options{Applier: a}}, transfer.Target{Ordinal: 1, Digest: [32]byte{1}}
	s.long.inherited = base
	must(0, a.Enter(delivery.Options{Self: 1, Epoch: 1, Running: 1, Owner: oneOrdinal{}, Checkpoints: s,
		Log: slog.New(slog.DiscardHandler)}))
	a.RecordStep()
	a.Judge((*recovery.Trust).Condemn)
	a.Learn(base, recovery.Attested)
	if plan := a.Plan(); plan.Transfer.Fetch != base || s.onlyForSpool(base) {
		t.Errorf("the application does not get the checkpoint; its plan is %+v", plan)
	}
}
