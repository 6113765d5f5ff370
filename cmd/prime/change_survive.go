package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
)

// findLeft takes the operator's copy of the configuration for what runs, because too few replicas are left to say so
// alike. Those that say something else are as good as lost.
func (p *plan) findLeft(known config.Cluster, operators *reconfig.Operators) error {
	c := p.running
	if c == nil || c.Digest() != known.Digest() {
		return errors.New("the surviving replicas are in a later epoch; copy cluster.toml from the directory of one of them")
	}
	for i := range c.members {
		m := &c.members[i]
		switch {
		case m.err != nil:
		case m.state.Config == known.Digest() || p.document != nil && m.state.Config == p.next.Digest():
			if operators == nil {
				operators = m.state.Operators
			}
		default:
			m.err = fmt.Errorf("it is in epoch %d, with a different configuration (%x)", m.state.Epoch, m.state.Config[:8])
		}
	}
	if c.operators = operators; operators == nil {
		return errNoOperators
	}
	return nil
}

// survives reports whether the plan is for a cluster that cannot decide anything.
func (p *plan) survives() bool {
	return p.emergency || p.document != nil && p.document.Change.Survivors != nil
}

// say tells people something that is no result.
func (p *plan) say(format string, args ...any) { fmt.Fprintf(p.g.err, format+"\n", args...) }

// submitSurvivors gives the signed change to all survivors, and waits until they have begun the next epoch.
func (p *plan) submitSurvivors(limit time.Duration) error {
	c := &transition{runningCluster: p.running, g: p.g, document: p.document}
	var (
		mu       sync.Mutex
		all      sync.WaitGroup
		refusals []string
		begins   []config.Replica // those that go on at once
	)
	ordinal := p.document.Change.Survivors.Ordinal
	for _, m := range p.running.members {
		if m.err != nil {
			continue
		}
		all.Go(func() {
			err := p.give(m)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil:
				refusals = append(refusals, fmt.Sprintf("r%d: %v", m.ID, err))
			case !goesOn(m.Replica, p.next):
			case m.state.Executed > ordinal && m.state.Epoch < p.next.Epoch:
				p.say("r%d discarded the updates that it executed after ordinal %d: restart it", m.ID, ordinal)
			default:
				begins = append(begins, m.Replica)
			}
		})
	}
	all.Wait()
	if len(refusals) > 0 {
		return p.stopped(beingDecided, fmt.Errorf("not all survivors accepted the change: %s", strings.Join(refusals, "; ")))
	}
	_, err := c.await(begins, len(begins), limit, func(m member) bool {
		if m.state.Epoch < p.next.Epoch {
			return false
		}
		p.say("r%d has started epoch %d", m.ID, m.state.Epoch)
		return true
	})
	if err != nil {
		return p.stopped(isDecided, fmt.Errorf("the survivors accepted the change, but not all have started epoch %d: %w",
			p.next.Epoch, err))
	}
	file, err := p.keep(p.next, p.then)
	if err != nil {
		p.say("prime: cannot update the local copy of the configuration: %v", err)
	}
	return p.result("running", p.begun(), p.left(file)...)
}

// excluded is why survivors cannot begin an epoch by this change any more. The replicas know by which one it has begun.
func (p *plan) excluded() error {
	for _, m := range p.running.members {
		if m.err != nil {
			continue
		}
		if err := p.give(m); err != nil {
			return fmt.Errorf("r%d rejected the change: %w", m.ID, err)
		}
	}
	return fmt.Errorf("epoch %d has already started", p.next.Epoch)
}

// give gives the signed change to a survivor.
func (p *plan) give(m member) error {
	_, err := ask(p.g.ctx, m.Replica, voteTimeout, func(o *operator.Conn, ctx context.Context) (struct{}, error) {
		return struct{}{}, o.Survive(ctx, p.document)
	})
	return err
}

// begun says whether the next epoch orders already.
func (p *plan) begun() string {
	there := 0
	for _, m := range survey(p.g.ctx, p.next.Replicas) {
		if m.err == nil && m.state.Epoch >= p.next.Epoch {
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

// readOperatorsOf are the operators that the folder of a cluster.toml names; nil if it names none.
func readOperatorsOf(file string) (*reconfig.Operators, error) {
	o, err := reconfig.ReadOperators(filepath.Dir(file))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return &o, nil
}
