package manage

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/errkind"
)

// resetMake resets a cluster of ephemeral replicas after too many of them have stopped.
func (c *Change) resetMake(p *plan, signers []reconfig.Signer) (*Result, error) {
	edits := len(c.Settings) + len(c.AddClients) + len(c.RemoveClients) + len(c.AddReaders) + len(c.RemoveReaders) +
		len(c.Add) + len(c.Replace) + len(c.Remove)
	if edits > 0 || c.changesOperators() || len(c.Absent) > 0 || c.From != 0 || c.Out != "" {
		return nil, errkind.Invalid(errors.New(
			"--survivors: this cluster has ephemeral replicas, so it is reset and cannot be " +
				"reconfigured at the same time; omit the other changes"))
	}
	if p.running.Reset == config.ResetAutomatic {
		return nil, errors.New(
			"this cluster resets automatically (reset = \"automatic\") once a quorum of replicas has lost " +
				"the state of its epoch; see prime status")
	}
	if p.then = p.running.Operators; p.then == nil {
		return nil, clusterdir.ErrNoOperators
	}
	roll, err := reconfig.NewRoll(p.running.Cluster, *p.then)
	if err != nil {
		return nil, err
	}
	p.next, p.reset = reconfig.AfterReset(p.running.Cluster), true
	p.tell(roll)
	p.say("epoch %d: %s", p.running.Epoch, roll.Lacks())
	if !roll.Hopeless() {
		return nil, fmt.Errorf(
			"epoch %d may still be able to continue, so the cluster was not reset; start the replicas that are down",
			p.running.Epoch)
	}
	if c.DryRun {
		return p.result(OutcomePlanned, "nothing has changed")
	}
	if err := maySign(p.then, signers); err != nil {
		return nil, err
	}
	if err := p.confirm("reset the cluster and discard everything that it has ordered?"); err != nil {
		return nil, err
	}
	for _, s := range signers {
		consent, err := s.Consent(p.running.Cluster)
		if err != nil {
			return nil, err
		}
		roll.Hear(consent)
	}
	p.tell(roll)
	if left := p.then.Quorum - len(roll.Notice().Consent); left > 0 {
		return p.result(OutcomeSigned, fmt.Sprintf("%d more operators must confirm the reset with this command", left))
	}
	return p.awaitReset(roll)
}

// tell tells all replicas what is known of the end of their epoch, and hears what they know.
func (p *plan) tell(roll *reconfig.Roll) {
	var mu sync.Mutex
	var all sync.WaitGroup
	known := roll.Notice()
	for _, m := range p.running.Members {
		if m.Err != nil {
			continue
		}
		all.Go(func() {
			heard, err := survey.Ask(p.ctx, m.Replica, survey.Timeout,
				func(o *operator.Conn, ctx context.Context) (reconfig.Notice, error) {
					return o.Reset(ctx, p.running.Epoch, known)
				})
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				p.say("r%d: %v", m.ID, err)
				return
			}
			roll.Hear(heard)
		})
	}
	all.Wait()
}

// awaitReset waits until a quorum is in the next epoch.
func (p *plan) awaitReset(roll *reconfig.Roll) (*Result, error) {
	sizes, err := p.running.Group()
	if err != nil {
		return nil, err
	}
	t := &transition{runningCluster: p.running, call: p.call}
	there, err := t.await(p.next.Replicas, sizes.Quorum(), p.timeout(epochTimeout), func(m survey.Member) bool {
		return m.State.Epoch >= p.next.Epoch
	})
	if err != nil {
		return p.pending(isDecided, fmt.Errorf("the reset is authorized, but only %d replicas are in epoch %d: %w; "+
			"epoch %d: %s", len(there), p.next.Epoch, err, p.running.Epoch, roll.Lacks()))
	}
	if _, err := p.keep(p.next, p.then); err != nil {
		p.warn("cannot update the local copy of the configuration: %v", err)
	}
	return p.result(OutcomeRunning, fmt.Sprintf("epoch %d is running with empty state", p.next.Epoch))
}
