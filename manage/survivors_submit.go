package manage

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
)

// findLeft takes the operator's copy of the configuration for what runs, because too few replicas are left to say so
// alike. Those that say something else are as good as lost.
func (p *plan) findLeft(known config.Cluster, operators *reconfig.Operators) error {
	c := p.running
	if c == nil || c.Digest() != known.Digest() {
		return errors.New("the surviving replicas are in a later epoch; copy cluster.toml from the directory of one of them")
	}
	for i := range c.Members {
		m := &c.Members[i]
		switch {
		case m.Err != nil:
		case m.State.Config == known.Digest() || p.document != nil && m.State.Config == p.next.Digest():
			if operators == nil {
				operators = m.State.Operators
			}
		default:
			m.Err = fmt.Errorf("it is in epoch %d, with a different configuration (%x)", m.State.Epoch, m.State.Config[:8])
		}
	}
	p.unconfirmed = true
	if c.Operators = operators; operators == nil {
		return clusterdir.ErrNoOperators
	}
	return nil
}

// survives reports whether the plan is for a cluster that cannot decide anything.
func (p *plan) survives() bool {
	return p.emergency || p.document != nil && p.document.Change.Survivors != nil
}

// submitSurvivors gives the signed change to all survivors, and waits until they have begun the next epoch.
func (p *plan) submitSurvivors() (*Result, error) {
	// A survivor may have accepted another change during the confirmation.
	if err := p.checkCompeting(p.next.Epoch, p.removes); err != nil {
		return nil, err
	}
	var (
		mu       sync.Mutex
		all      sync.WaitGroup
		refusals []string
		begins   []config.Replica // those that go on at once
	)
	ordinal := p.document.Change.Survivors.Ordinal
	for _, m := range p.running.Members {
		if m.Err != nil {
			continue
		}
		all.Go(func() {
			err := p.give(m)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil && p.removes(m):
				p.warn("r%d, which the change removes, did not accept it: %v", m.ID, err)
			case err != nil:
				refusals = append(refusals, fmt.Sprintf("r%d: %v", m.ID, err))
			case p.removes(m):
			case m.State.Executed > ordinal && m.State.Epoch < p.next.Epoch:
				p.say("r%d discarded the updates that it executed after ordinal %d: restart it", m.ID, ordinal)
			default:
				begins = append(begins, m.Replica)
			}
		})
	}
	all.Wait()
	if len(refusals) > 0 {
		return p.pending(beingDecided,
			fmt.Errorf("not all survivors accepted the change: %s", strings.Join(refusals, "; ")))
	}
	if len(begins) == 0 {
		return p.pending(isDecided, fmt.Errorf("the survivors accepted the change, but start epoch %d only after a "+
			"restart; restart them, and repeat the command", p.next.Epoch))
	}
	_, err := await(p.ctx, begins, len(begins), p.timeout(epochTimeout), func(m survey.Member) bool {
		if !p.reached(m) {
			return false
		}
		p.say("r%d has started epoch %d", m.ID, m.State.Epoch)
		return true
	})
	if err != nil {
		return p.pending(isDecided,
			fmt.Errorf("the survivors accepted the change, but not all have started epoch %d: %w",
				p.next.Epoch, err))
	}
	file, err := p.keep(p.next, p.then)
	if err != nil {
		p.warn("cannot update the local copy of the configuration: %v", err)
	}
	p.updateNames()
	return p.result(OutcomeRunning, p.begun(), p.left(file)...)
}

// excluded is why survivors cannot begin an epoch by this change any more. It must not send the change: a replica that
// is still in the previous epoch would accept it and leave the cluster's history.
func (p *plan) excluded() error {
	epoch, ours := p.next.Epoch, p.document.Digest()
	if begun := following(p.ctx, &p.running.Cluster, epoch-1); begun != nil && begun.Digest() != ours {
		theirs := begun.Digest()
		return fmt.Errorf("another change has already begun epoch %d (%x), so this one (%x) cannot", epoch, theirs[:8],
			ours[:8])
	}
	return fmt.Errorf("epoch %d has already started", epoch)
}

// give gives the signed change to a survivor.
func (p *plan) give(m survey.Member) error {
	_, err := survey.Ask(p.ctx, m.Replica, voteTimeout, func(o *operator.Conn, ctx context.Context) (struct{}, error) {
		return struct{}{}, o.Survive(ctx, p.document)
	})
	return err
}

// reached reports whether a replica runs the configuration that the change results in, or a later one.
func (p *plan) reached(m survey.Member) bool {
	return m.State.Config == p.next.Digest() || m.State.Epoch > p.next.Epoch
}

// begun says whether the next epoch orders already.
func (p *plan) begun() string {
	there := 0
	for _, m := range survey.All(p.ctx, p.next) {
		if m.Err == nil && p.reached(m) {
			there++
		}
	}
	sizes, err := p.next.Group()
	if missing := sizes.Quorum() - there; err == nil && missing > 0 {
		return fmt.Sprintf("epoch %d has started, but needs %d more of its replicas before it can order updates",
			p.next.Epoch, missing)
	}
	return fmt.Sprintf("epoch %d is running", p.next.Epoch)
}
