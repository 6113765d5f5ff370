package main

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
)

// resetMake lets a cluster begin anew whose replicas remember nothing, after too many of them have stopped.
func (c *changeMakeCmd) resetMake(p *plan, key ed25519.PrivateKey) error {
	more := slices.Concat(c.Settings, c.AddClient, c.RemoveClient, c.AddReader, c.RemoveReader,
		c.AddReplica, c.ReplaceReplica,
		c.RemoveReplica, c.AddOperator, c.RemoveOperator, c.Absent, words(c.From), words(c.Out))
	if len(more) > 0 || c.Quorum != 0 {
		return usageError(errors.New("--survivors: this cluster has ephemeral replicas, so it is reset and cannot be " +
			"reconfigured at the same time; omit the other changes"))
	}
	if p.running.Reset == config.ResetAutomatic {
		return errors.New("this cluster resets automatically (reset = \"automatic\") once a quorum of replicas has lost " +
			"the state of its epoch; see prime status")
	}
	if p.then = p.running.operators; p.then == nil {
		return errNoOperators
	}
	roll, err := reconfig.NewRoll(p.running.Cluster, *p.then)
	if err != nil {
		return err
	}
	p.next = reconfig.AfterReset(p.running.Cluster)
	p.tell(roll)
	p.say("epoch %d: %s", p.running.Epoch, roll.Lacks())
	if !roll.Hopeless() {
		return fmt.Errorf(
			"epoch %d may still be able to continue, so the cluster was not reset; start the replicas that are down",
			p.running.Epoch)
	}
	if c.DryRun {
		return p.result("planned", "nothing has changed")
	}
	if err := maySign(p.then, key); err != nil {
		return err
	}
	if err := p.confirm(p.g, "reset the cluster and discard everything that it has ordered?"); err != nil {
		return err
	}
	roll.Hear(reconfig.Consent(key, p.running.Cluster))
	p.tell(roll)
	if left := p.then.Quorum - len(roll.Notice().Consent); left > 0 {
		return p.result("signed", fmt.Sprintf("%d more operators must confirm the reset with this command", left))
	}
	return p.awaitReset(c, roll)
}

// tell tells all replicas what is known of the end of their epoch, and hears what they know.
func (p *plan) tell(roll *reconfig.Roll) {
	var mu sync.Mutex
	var all sync.WaitGroup
	known := roll.Notice()
	for _, m := range p.running.members {
		if m.err != nil {
			continue
		}
		all.Go(func() {
			heard, err := ask(p.g.ctx, m.Replica, askTimeout,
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
func (p *plan) awaitReset(c *changeMakeCmd, roll *reconfig.Roll) error {
	sizes, err := p.running.Group()
	if err != nil {
		return err
	}
	t := &transition{runningCluster: p.running, g: p.g}
	there, err := t.await(p.next.Replicas, sizes.Quorum(), c.Timeout, func(m member) bool {
		return m.state.Epoch >= p.next.Epoch
	})
	if err != nil {
		return p.stopped(isDecided, fmt.Errorf("the reset is authorized, but only %d replicas are in epoch %d: %w; "+
			"epoch %d: %s", len(there), p.next.Epoch, err, p.running.Epoch, roll.Lacks()))
	}
	if _, err := p.keep(p.next, p.then); err != nil {
		p.say("prime: cannot update the local copy of the configuration: %v", err)
	}
	return p.result("running", fmt.Sprintf("epoch %d is running with empty state", p.next.Epoch))
}
