package backup

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/rpc/reader"
)

// requestEvery is the time after which the next replica is asked for a checkpoint.
const requestEvery = time.Second

// requester asks one replica after another for a checkpoint, so a replica that is down or ignores the request delays
// the backup by requestEvery. It does not trust the answers: the read barrier decides when a checkpoint is new enough.
type requester struct {
	o      *Options
	ctx    context.Context
	cancel context.CancelFunc
	asking sync.WaitGroup
	asked  int
	last   time.Time
}

func newRequester(ctx context.Context, o *Options) *requester {
	r := &requester{o: o}
	r.ctx, r.cancel = context.WithCancel(ctx)
	return r
}

// ask asks the next replica, unless it is too early for that. It does not block.
func (r *requester) ask(cluster config.Cluster) {
	if !feature.RequestedCheckpoints.In(cluster.Rules) || time.Since(r.last) < requestEvery {
		return
	}
	to := cluster.Replicas[r.asked%len(cluster.Replicas)]
	r.asked, r.last = r.asked+1, time.Now()
	r.asking.Go(func() {
		ctx, cancel := context.WithTimeout(r.ctx, askTime)
		defer cancel()
		c, err := operator.Dial(ctx, to.ClientAddress, to.PublicKey, r.o.Key)
		if err == nil {
			defer c.Close()
			err = c.RequestCheckpoint(ctx)
		}
		if err != nil && r.ctx.Err() == nil {
			r.o.Log.Debug("cannot request a checkpoint", "replica", to.ID, "error", err)
		}
	})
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
