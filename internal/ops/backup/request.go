package backup

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/sys/choice"
)

// requestEvery is the least time between two requests to one replica.
const requestEvery = time.Second

// requester asks replicas for a checkpoint until it is stopped. It does not trust the answers: the read barrier decides
// when a checkpoint is new enough.
type requester struct {
	o      *Options
	ctx    context.Context
	cancel context.CancelFunc
	asking sync.WaitGroup
	busy   atomic.Bool
}

func newRequester(ctx context.Context, o *Options) *requester {
	r := &requester{o: o}
	r.ctx, r.cancel = context.WithCancel(ctx)
	return r
}

// ask starts a pass over the replicas, unless one is in progress. It does not block.
func (r *requester) ask(cluster config.Cluster) {
	if !feature.RequestedCheckpoints.In(cluster.Rules) || r.busy.Swap(true) {
		return
	}
	r.asking.Go(func() {
		defer r.busy.Store(false)
		ctx, cancel := context.WithTimeout(r.ctx, max(choice.MaxDelay, time.Duration(len(cluster.Replicas))*requestEvery))
		defer cancel()
		pause := time.After(requestEvery)
		_, _ = choice.First(ctx, operator.Names(cluster.Replicas), func(ctx context.Context, i int) (any, error) {
			return nil, r.request(ctx, cluster.Replicas[i])
		})
		select {
		case <-pause:
		case <-ctx.Done():
		}
	})
}

// request asks one replica. It returns early only if that fails, because a faulty replica can claim success.
func (r *requester) request(ctx context.Context, to config.Replica) error {
	c, err := operator.Dial(ctx, to.ClientAddress, to.PublicKey, r.o.Key)
	if err == nil {
		err = c.RequestCheckpoint(ctx)
		c.Close()
	}
	if err != nil && ctx.Err() == nil {
		r.o.Log.Debug("cannot request a checkpoint", "replica", to.ID, "error", err)
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

// stop ends the requests in flight.
func (r *requester) stop() {
	r.cancel()
	r.asking.Wait()
}

// Checkpoint requests a checkpoint, and returns its ordinal when it is stable and has every update that was
// acknowledged before the call. It uses the Cluster, Key and Log of the options.
func Checkpoint(ctx context.Context, o Options) (uint64, error) {
	if err := o.enabled(); err != nil {
		return 0, err
	}
	requests := newRequester(ctx, &o)
	defer requests.stop()
	return reader.CheckpointOrdinal(ctx, reader.CheckpointOptions{Cluster: o.Cluster, Key: o.Key, Fresh: true,
		Log: o.Log, Behind: requests.ask})
}

// enabled refuses a cluster that takes no checkpoints.
func (o *Options) enabled() error {
	if l := o.Cluster.Limits; l.CheckpointOrdinals == 0 && l.CheckpointBytes == 0 {
		return errors.New("a backup needs a checkpoint, but checkpoints are disabled: limits.checkpoint_ordinals is 0")
	}
	return nil
}
