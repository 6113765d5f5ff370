package node

import (
	"context"
	"testing"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
)

// TestCopyOfKeysStaysOne: the folder of a replica is made anew from a copy of its keys. Nobody answers its first start.
// That has begun a log, but the next start knows no better than the first what the replica has signed.
func TestCopyOfKeysStaysOne(t *testing.T) {
	c := durableCluster(t)
	if err := c.config(1).Begun(); err != nil {
		t.Fatal(err)
	}
	for start := range 3 {
		asked := make(chan host.Memory, 1)
		c.open(1, echo, Options{Vouch: func(ctx context.Context, m host.Memory) bool {
			asked <- m
			if start < 2 {
				<-ctx.Done()
			}
			return true
		}})
		if m := <-asked; m.New || m.Said != 0 {
			t.Errorf("start %d: the replica is new: %t; it remembers to have said %d", start+1, m.New, m.Said)
		}
		if start == 2 {
			await(t, func() string {
				if c.nodes[0].Doubtful() {
					return "it still doubts"
				}
				return ""
			})
		}
		c.nodes[0].CloseNow()
	}
	c.open(1, echo, Options{Vouch: func(_ context.Context, m host.Memory) bool {
		if !m.New {
			t.Error("what the folder has seen since is not known to be everything")
		}
		return true
	}})
}

// TestDoubtBeforeItAsks: a replica leaves its epoch while it goes through its log, and has not asked yet whether it has
// forgotten something. It asks in the next epoch.
func TestDoubtBeforeItAsks(t *testing.T) {
	t.Parallel()
	n := &Node{loop: &loop{check: membership.FullCheck}}
	if !n.Uncertain() {
		t.Error("it believes itself before it has asked")
	}
	if n.loop.since.Store(&host.Certainty{}); n.Uncertain() {
		t.Error("it doubts itself after the others have answered")
	}
}
