package main

import (
	"crypto/ed25519"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
)

// rival returns a function that commits another change, once: the same settings, and one more operator.
func (c *changeable) rival(t *testing.T, settings ...string) func() {
	running, operators := c.now(), *c.seats[0].operators
	operators.Keys = append(slices.Clone(operators.Keys), gatewaytest.Key("rival").Public().(ed25519.PublicKey))
	next, err := running.Edit(config.Edits{Settings: settings})
	next.Epoch++
	d, wrong := reconfig.NewDocument(reconfig.Change{Cluster: running.ID, Epoch: next.Epoch, Before: running.Digest(),
		Next: next, Until: time.Now().Add(time.Hour), Operators: operators})
	if err = errors.Join(err, wrong); err != nil {
		t.Fatal(err)
	}
	return sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.chain = append(c.chain, d)
	})
}

// TestTwoChangesAtOnce: the operator whose change loses is told so, at whichever step it fails, and also if both
// changes lead to the same configuration digest.
func TestTwoChangesAtOnce(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"vote", "commit", "none"} {
		t.Run(step, func(t *testing.T) {
			if step == "none" && testing.Short() {
				t.Skip("long test: make test-all runs it")
			}
			t.Parallel()
			c := serveChangeable(t, group.MustNew(1, 0))
			wins := c.rival(t, "limits.sessions=30000")
			fails := func() error { wins(); return errors.New("too late") }
			for _, s := range c.seats {
				switch step {
				case "vote":
					s.vote = fails
				case "commit":
					s.decide = fails
				default:
					s.decide = func() error { wins(); return nil }
				}
			}
			r := c.change("limits.sessions=30000")
			if r.code != exitFailed || !strings.Contains(r.err, "another change was committed first") ||
				strings.Contains(r.err, "may still") {
				t.Errorf("exit %d\n%s", r.code, r.err)
			}
		})
	}
}

// TestReplacementAtTheSameAddress: the operator is not told to stop what listens at the replacement's address.
func TestReplacementAtTheSameAddress(t *testing.T) {
	t.Parallel()
	for _, answers := range []bool{true, false} {
		c := serveChangeable(t, group.MustNew(1, 1))
		file, replacement := c.path("r2.public.toml"), c.public(4)
		replacement.ID, replacement.PeerAddress = 2, c.public(1).PeerAddress
		if err := os.WriteFile(file, replacement.EncodePublic(), 0o600); err != nil {
			t.Fatal(err)
		}
		if !answers {
			c.away(2)
		}
		r := c.change("--replace-replica", file)
		if r.code != exitDone || strings.Contains(r.out, "the previous r2 still runs") != answers ||
			strings.Contains(r.out, "was removed: stop it") {
			t.Errorf("the removed replica answers: %v; exit %d\n%s%s", answers, r.code, r.out, r.err)
		}
	}
}

func TestReplicaCannotRefuseItsRemoval(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 1))
	c.seats[1].vote = func() error { return errors.New("it refuses") }
	wantResult(t, c.change(c.replacements(t, 2)...), exitDone)
}
