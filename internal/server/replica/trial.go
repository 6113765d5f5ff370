package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/transport/mesh"
)

// A quorum of replicas that vote for a change and then cannot begin the next epoch would stop the cluster. So a replica
// first does all of that which can be done without effect. tries has the steps that need only memory, and also applies
// to forced reconfigurations. rehearse has those that need the disk, the network, the application or the peers.

const (
	// trialTime is when a trial fails.
	trialTime = 10 * time.Minute
	// outageTime is how long a trial waits for a replica or an application that is not ready, as during its restart.
	outageTime = 10 * time.Second
	// dialTime is how long a name may take to resolve, and a replica to reach its own new address.
	dialTime = 3 * time.Second
	// startBytes is the space for the small files of an epoch's start, and for the first updates in its log.
	startBytes = 1 << 20
	// configCopies is how many files of an epoch's start contain the configuration.
	configCopies = 5
	// triedUnit is the precision of peerinfo.Report.Tried, which unauthenticated peers can read.
	triedUnit = 16 << 20
)

// awaitTrial returns the verdict of a recent trial of a change, or operator.ErrLater if that takes longer than wait.
func (m member) awaitTrial(d *reconfig.Document, wait time.Duration) error {
	return m.trials.await(d, wait, m.node.Stopping(), m.node.Checkpoints().Failure)
}

// rehearse is the trial of a change. waited is the part of its duration in which the replica did no work.
func (m member) rehearse(ctx context.Context, d *reconfig.Document) (waited time.Duration, err error) {
	begun := time.Now()
	if d.Change.Before != m.ports.digest { // see joins
		err = m.tryJoining(ctx, d)
		if errors.Is(err, errDetached) {
			waited = outageTime
		} else if errors.Is(err, errShutOut) || errors.Is(err, errUnread) {
			waited = time.Since(begun)
		}
		return waited, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { cancel(m.watchTrial(ctx)) })
	defer watching.Wait()
	defer cancel(nil)
	m.admitNewHosts(ctx, d)
	next, stays := m.configAfter(d)
	if stays && d.Change.Renewal == nil {
		err = cmp.Or(checkDescriptors(descriptorLimit(), m.cfg.Cluster, next.Cluster), m.tryAddresses(ctx, next, d))
	}
	waited = time.Since(begun)
	if err != nil {
		return waited, m.cannotRun(next, err)
	}
	trial := checkpoints.Trial{Change: d, Now: m.node.OrderedTime}
	if m.node.IsCheckpointRequest([]byte(host.CheckpointRequest)) && m.node.Snapshots() {
		trial.Request = func() { m.replica.own.Post(host.CheckpointRequest) }
	}
	tried, err := m.node.Checkpoints().Try(ctx, trial)
	if err != nil {
		return waited + tried.Waited, err
	}
	bytes := startBytes + configCopies*d.Size()
	if err := m.replica.opening.dir.TryEpoch(next.Cluster.Epoch, bytes); err != nil {
		return waited + tried.Waited, err
	}
	m.trials.bytes.Store(tried.Bytes - tried.Bytes%triedUnit)
	for _, r := range d.Change.Next.Replicas {
		if _, stays := m.current(r); !stays && d.Change.Renewal == nil {
			m.trials.guests.Store([32]byte(r.PublicKey), d.Change.Until)
		}
	}
	return waited + tried.Waited, nil
}

// watchTrial returns why a trial must be abandoned, or nil when ctx ends.
func (m member) watchTrial(ctx context.Context) error {
	begun := time.Now()
	for ready := begun; chans.Sleep(ctx, time.Second) == nil; {
		if err := m.node.CheckStates(); err != nil {
			return err
		}
		err := m.checkWork()
		if state := m.node.State(); err == nil && state != node.StateRunning {
			err = fmt.Errorf("r%d is not ready: %s", m.cfg.Node.ID, state)
		}
		if err == nil {
			ready = time.Now()
		} else if time.Since(ready) > outageTime {
			return err
		}
		if time.Since(begun) > trialTime {
			return fmt.Errorf("cannot write a checkpoint: the trial has not finished within %s; check the application's "+
				"snapshot and the disk", trialTime)
		}
	}
	return nil
}

// configAfter returns the replica's configuration after a change, and whether it is still a member.
func (m member) configAfter(d *reconfig.Document) (next config.Config, stays bool) {
	next = m.cfg
	next.Cluster = d.Change.Next
	stays = m.replica.opening.dir.Keys().FindSelf(&next)
	return next, stays
}

func (m member) cannotRun(next config.Config, why error) error {
	return fmt.Errorf("r%d could not run epoch %d: %w", m.cfg.Node.ID, next.Cluster.Epoch, why)
}

// checkDescriptors refuses a larger cluster whose links would leave no descriptor for a client.
func checkDescriptors(limit int, now, next config.Cluster) error {
	if clients, _ := room(limit, next); clients == 1 && len(next.Replicas) > len(now.Replicas) {
		return fmt.Errorf("the limit of %d open files is too low for %d replicas; raise it (ulimit -n, or LimitNOFILE= "+
			"in the systemd unit), and restart the replica", limit, len(next.Replicas))
	}
	return nil
}

// tries says why the replica could not go on in the epoch that a change begins. It opens nothing and writes nothing.
func (m member) tries(d *reconfig.Document) error {
	o := m.replica.opening
	next, stays := m.configAfter(d)
	// A replica that leaves checks what does not depend on itself, because a change may replace all replicas.
	err := o.checkProgram(next)
	if err == nil && stays {
		err = cmp.Or(node.CheckBuildFor(d), delivery.CheckVersion(m.replica.app, next.Cluster.ApplicationVersion, false))
	}
	if err == nil && stays {
		err = m.trials.of(d.Digest(), func() error { return o.try(next) })
	}
	if err == nil && stays && d.Change.Renewal == nil { // not remembered: the operator can correct the topology
		err = o.tryOverlay(next, func() (reconfig.Operators, error) { return d.Change.Operators, nil })
	}
	if err != nil {
		return m.cannotRun(next, err)
	}
	return nil
}

// checkProgram applies the requirements of the program that has opened the replica.
func (o *opening) checkProgram(cfg config.Config) error {
	if o.ConfigCheck == nil {
		return nil
	}
	return o.ConfigCheck(cfg)
}

// try builds the keys, the core and the links of a configuration, and discards them.
func (o *opening) try(cfg config.Config) error {
	if err := node.Try(cfg, o.Threshold); err != nil {
		return err
	}
	return o.tryLinks(cfg)
}

// tryOverlay builds the transport over the overlay network, if the replica uses one, and discards it.
func (o *opening) tryOverlay(cfg config.Config, operators func() (reconfig.Operators, error)) error {
	if cfg.Node.Network.Overlay == "" {
		return nil
	}
	over, err := newOverlay(cfg, operators, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	return over.Close()
}

// tryLinks says why there could be no links to the other replicas.
func (o *opening) tryLinks(cfg config.Config) error {
	options := o.meshOptions(cfg)
	options.Listen, _ = cfg.Listen() // it is never started
	links, err := mesh.New(options)
	if err != nil {
		return err
	}
	return links.Close()
}

// expired reports whether a change is past its deadline by the agreed time.
func (m member) expired(d *reconfig.Document) bool {
	ordered := m.ordered()
	return ordered != 0 && time.Unix(0, ordered).After(d.Change.Until)
}

// ordered is the ordered time of the last ordinal that the replica has executed, Unix nanoseconds; 0 if it does not
// know. It is 0, too, when a change has been decided: that is needed although it may have expired since.
func (m member) ordered() int64 {
	records := m.node.Records()
	last := records.Position().Ordinal
	if last == 0 {
		return 0
	}
	newest, err := records.Next(context.Background(), last) // does not wait: it is there, or was
	if err != nil || len(newest) == 0 || m.node.Ending().Decided != 0 {
		return 0
	}
	return newest[0].Time
}
