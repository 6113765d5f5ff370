package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/server/monitor"
)

// owners has, for each node of a test, the owner that replaces package replica.
var owners sync.Map

type owner struct {
	done chan struct{} // closed when the node has stopped and its directory is unlocked
	err  error
}

// openNode is startNode for a replica that has no port at which it could ask its peers.
func openNode(cfg config.Config, a app.Application, o Options) (*Node, error) {
	return startNode(cfg, a, o, Hooks{})
}

// startNode opens the data directory, makes the plan and starts a node. A copied directory counts as moved.
func startNode(cfg config.Config, a app.Application, o Options, hooks Hooks) (n *Node, err error) {
	if o.Dir, err = datadir.Open(cfg.Dir); err != nil {
		return nil, err
	}
	s, err := o.Dir.Situation(cfg)
	s.NoPort, s.Moved = hooks.CheckState == nil, true
	if o.Plan = membership.Start(s); o.Plan.Refusal != membership.NotRefused {
		err = cmp.Or(o.Dir.MarkerError(s.Durable), fmt.Errorf("refusal %d", o.Plan.Refusal))
	}
	q := cfg.Node.Queues
	o.Log = cmp.Or(o.Log, slog.New(slog.DiscardHandler))
	records := delivery.NewRecords(cfg.Node.ID, cfg.Cluster.Epoch, q.WatchBytes, q.DeliverBytes)
	o.Applier = delivery.NewApplier(a, records)
	o.Replies, o.Updates, o.Storage = reply.New(q.ReplyBytes), monitor.NewUpdates(), new(checkpoints.Storage)
	if err == nil {
		n, err = Open(context.Background(), cfg, a, o)
	}
	if err != nil {
		o.Storage.Close()
		return nil, errors.Join(err, o.Dir.Close())
	}
	if hooks.EndingChanged = func() {}; hooks.Submit == nil {
		hooks.Submit = func(string) {}
	}
	hooks.AbortUpdates = func(error) {}
	own := &owner{done: make(chan struct{})}
	owners.Store(n.done, own)
	n.Start(hooks)
	go func() {
		defer close(own.done)
		<-n.Stopping()
		o.Applier.Stop()
		o.Applier.Adapter().Interrupt()
		err := n.Wait()
		records.Close()
		select {
		case <-o.Applier.Done():
		case <-time.After(delivery.Grace):
			err = errors.New("the application has not returned from Deliver")
		}
		n.Checkpoints().Close()
		o.Storage.Close()
		_ = n.CloseLog() // tests let the disk fail
		own.err = errors.Join(err, o.Dir.Close())
	}()
	return n, nil
}

func (n *Node) owner() *owner {
	own, _ := owners.Load(n.done)
	return own.(*owner)
}

func (n *Node) Done() <-chan struct{} { return n.owner().done }

// Ready implements testcluster.Replica. A node that has stopped counts as ready, because tests make nodes crash.
func (n *Node) Ready(ctx context.Context) error {
	return wait.Poll(ctx, func() error {
		if n.state.phase() < running {
			return errors.New(n.State())
		}
		return nil
	})
}

func (n *Node) CloseNow() error {
	n.Stop()
	<-n.Done()
	return n.owner().err
}

func (n *Node) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), n.cfg.Node.Timing.Drain)
	defer cancel()
	return errors.Join(n.Drain(ctx), n.CloseNow())
}
