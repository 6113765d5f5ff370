package node

import (
	"context"
	"errors"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/transport/memory"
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
		c.open(1, echo, Options{Vouch: func(ctx context.Context, _ *Node, m host.Memory) bool {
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
	c.open(1, echo, Options{Vouch: func(_ context.Context, _ *Node, m host.Memory) bool {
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
	n := &Node{loop: &loop{vouch: func(context.Context, host.Memory) bool { return true }}}
	if !n.Uncertain() {
		t.Error("it believes itself before it has asked")
	}
	if n.loop.since.Store(&host.Certainty{}); n.Uncertain() {
		t.Error("it doubts itself after the others have answered")
	}
}

// TestNoVouchIsNoTrust: a replica whose directory has only its keys does not start without a way to ask its peers.
func TestNoVouchIsNoTrust(t *testing.T) {
	c := durableCluster(t)
	cfg := c.config(1)
	if err := cfg.Begun(); err != nil {
		t.Fatal(err)
	}
	n, err := Open(cfg, echo, Options{Transport: memory.NewNetwork(4).Endpoint(1)})
	if err == nil {
		n.CloseNow()
	}
	if !errors.Is(err, ErrStateLoss) {
		t.Fatalf("got %v, want ErrStateLoss", err)
	}
}

// TestRestoredDirectoryStaysDoubtful: a replica misses the end of a rules 1 epoch. If its run began in a directory that
// does not show what it has signed, it does not claim to be new in the next epoch.
func TestRestoredDirectoryStaysDoubtful(t *testing.T) {
	for _, restored := range []bool{false, true} {
		c := durableCluster(t)
		cfg := c.config(1)
		cfg.Cluster.Rules = config.ReleaseRules
		if restored {
			if err := cfg.Begun(); err != nil {
				t.Fatal(err)
			}
		}
		n, err := Open(cfg, echo, Options{Transport: memory.NewNetwork(4).Endpoint(1), Accepted: true})
		if err != nil {
			t.Fatal(err)
		}
		heir, err := n.Leave()
		if err != nil {
			t.Fatal(err)
		}
		var asked host.Memory
		next := &Node{cfg: cfg, folder: heir.folder, keyring: n.keyring, loop: &loop{}}
		next.remember(nil, Options{Heir: heir, Vouch: func(_ context.Context, _ *Node, m host.Memory) bool {
			asked = m
			return true
		}})
		if next.loop.vouch(t.Context(), host.Memory{}); asked.New == restored {
			t.Errorf("restored directory: %t; the replica claims to be new: %t", restored, asked.New)
		}
		if err := heir.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestFirstRunIsNotRestored: a new directory does not count as restored when its first run enters the second epoch.
func TestFirstRunIsNotRestored(t *testing.T) {
	cfg := durableCluster(t).config(1)
	cfg.Cluster.Rules = config.ReleaseRules
	n, err := Open(cfg, echo, Options{Transport: memory.NewNetwork(4).Endpoint(1)})
	if err != nil {
		t.Fatal(err)
	}
	heir, err := n.Leave()
	if err == nil {
		err = cfg.Begun()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer heir.Close()
	heir.late = false // the replica has seen the end of epoch 1
	next := &Node{cfg: cfg, folder: heir.folder, keyring: n.keyring, loop: &loop{}}
	if next.remember(nil, Options{Heir: heir}); next.restored {
		t.Error("the directory counts as restored in epoch 2")
	}
}
