package backup

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/rpc/reader"
	"github.com/primebft/prime/internal/sys/choice"
)

// requestEvery is the least time between two requests to one replica.
const requestEvery = time.Second

var errStatesDiffer = errors.New("no checkpoint can become stable, because the replicas' application states differ; " +
	"prime status lists the replicas that agree; see docs/operate/recover-cluster.md#when-application-states-differ")

// requester asks replicas for a checkpoint until it is stopped. It does not trust the answers: the read barrier decides
// when a checkpoint is new enough. Its context ends with an error if no checkpoint can become stable.
type requester struct {
	o      *Options
	ctx    context.Context
	cancel context.CancelCauseFunc
	asking sync.WaitGroup
	busy   atomic.Bool

	// Only the pass in progress uses these.
	split  map[int]uint64 // by replica: the first ordinal without a possible quorum that it has reported, or 0
	warned bool
}

func newRequester(ctx context.Context, o *Options) *requester {
	r := &requester{o: o, split: map[int]uint64{}}
	r.ctx, r.cancel = context.WithCancelCause(ctx)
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
		r.checkVotes(cluster)
	})
}

// checkVotes ends the wait once f+1 replicas report that a new checkpoint cannot get a quorum's votes. An older one
// does not count, because the application may have been corrected since.
func (r *requester) checkVotes(cluster config.Cluster) {
	ctx, cancel := context.WithTimeout(r.ctx, askTime)
	defer cancel()
	replicas := cluster.Replicas
	quorum := choice.AtLeast(len(replicas)-cluster.F-cluster.K, func(s *operator.State) bool { return s != nil })
	reports := choice.All(ctx, operator.Names(replicas), quorum, func(ctx context.Context, i int) *operator.State {
		c, err := operator.Dial(ctx, replicas[i].ClientAddress, replicas[i].PublicKey, r.o.Key)
		if err != nil {
			return nil
		}
		defer c.Close()
		if s, err := c.State(ctx); err == nil {
			return &s
		}
		return nil
	})
	hopeless, overdue := 0, 0
	for i, s := range reports {
		if s == nil {
			continue
		}
		votes, at := cmp.Or(s.Votes, &peerinfo.CheckpointVotes{}), uint64(0)
		if votes.NoQuorum {
			at = votes.Ordinal
		}
		if first, known := r.split[i]; !known {
			r.split[i] = at
		} else if at > first || at != 0 && votes.Stalled { // no checkpoint follows an epoch's last
			hopeless++
		}
		if votes.Overdue {
			overdue++
		}
	}
	if hopeless > cluster.F {
		r.cancel(errStatesDiffer)
	} else if overdue > cluster.F && !r.warned {
		r.warned = true
		r.o.Log.Warn("the replicas report that checkpoints do not become stable; see prime status")
	}
}

// explain returns the reason of checkVotes if that has caused err.
func (r *requester) explain(err error) error {
	if err != nil && context.Cause(r.ctx) == errStatesDiffer {
		return errStatesDiffer
	}
	return err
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
	r.cancel(nil)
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
	ordinal, err := reader.CheckpointOrdinal(requests.ctx, reader.CheckpointOptions{Cluster: o.Cluster, Key: o.Key,
		Fresh: true, Log: o.Log, Behind: requests.ask})
	return ordinal, requests.explain(err)
}

// enabled refuses a cluster that takes no checkpoints.
func (o *Options) enabled() error {
	if l := o.Cluster.Limits; l.CheckpointOrdinals == 0 && l.CheckpointBytes == 0 {
		return errors.New("a backup needs a checkpoint, but checkpoints are disabled: limits.checkpoint_ordinals is 0")
	}
	return nil
}
