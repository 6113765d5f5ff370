package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
)

// without leaves out the replicas that are where they are wanted already: a command that was stopped after the decision
// can be given again.
func (c *runningCluster) without(e config.Edits) config.Edits {
	there := func(r config.Replica) bool {
		now, ok := c.Replica(r.ID)
		return ok && bytes.Equal(now.Permanent(), r.Permanent()) && now.PeerAddress == r.PeerAddress &&
			now.ClientAddress == r.ClientAddress
	}
	e.Add = slices.DeleteFunc(slices.Clone(e.Add), there)
	e.Replace = slices.DeleteFunc(slices.Clone(e.Replace), there)
	return e
}

// returning refuses replicas that have left the cluster and are to come back with the keys that they had. What such a
// replica has signed and remembers is of its former life, so its folder cannot go on, and nobody would notice before it
// counts as a member.
func (p *plan) returning() error {
	fresh := p.running.fresh(p.next)
	if len(fresh) == 0 {
		return nil
	}
	files, _ := filepath.Glob(p.clusterFile() + ".epoch-*")
	var before []config.Cluster
	for _, file := range files {
		if was, err := config.LoadCluster(file); err == nil && was.ID == p.running.ID {
			before = append(before, was)
		}
	}
	for _, m := range p.running.members { // one might hide something
		chain, err := p.running.told(p.g.ctx, m)
		if err != nil {
			continue // the others know
		}
		for _, d := range chain {
			before = append(before, d.Change.Next)
		}
	}
	for _, r := range fresh {
		for _, was := range before {
			if placeOf(r, p.running.Cluster) == 0 && placeOf(r, was) > 0 {
				return usageError(fmt.Errorf("r%d has the key of a replica that was a member in epoch %d and has since been "+
					"removed, so its data directory cannot be reused; create a new one with prime keygen, and specify its "+
					"public key file", r.ID, was.Epoch))
			}
		}
	}
	return nil
}

// told is all changes that a replica knows, if they lead to what runs.
func (c *runningCluster) told(ctx context.Context, m member) ([]*reconfig.Document, error) {
	if m.err != nil {
		return nil, m.err
	}
	if m.state.Config != c.Digest() {
		return nil, errors.New("it has a different configuration")
	}
	chain, err := ask(ctx, m.Replica, voteTimeout,
		func(o *operator.Conn, ctx context.Context) ([]*reconfig.Document, error) { return o.Chain(ctx, 0) })
	return chain, cmp.Or(err, reconfig.Linked(chain, c.Cluster))
}
