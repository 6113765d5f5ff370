package succession

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// refusingName makes r4 refuse every change of the cluster's name.
func refusingName() primetest.Option {
	return primetest.WithReplicaOptions(prime.WithConfigCheck(func(cfg prime.Config) error {
		if cfg.Node.ID == 4 && strings.HasPrefix(cfg.Cluster.Name, "refused") {
			return errors.New("the program is too old")
		}
		return nil
	}))
}

// A script repeats a change that r4 refuses. The attempts must not use up the other replicas' votes, so that a key can
// still be revoked. The cluster is idle, and a change expires only when a later time has been ordered.
//
//make:test-long
func TestRetriedChangeBlocksAllChanges(t *testing.T) {
	for name, x := range map[string]struct{ valid, pause time.Duration }{
		"at once":          {0, time.Second},
		"for an hour":      {time.Hour, time.Second},
		"past each expiry": {time.Minute, 16 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runTrial(t, func(c *trialCluster) {
				c.Reconfigure(config.Edits{AddClients: keyList("leaked")})
				manager, key := c.Operator()
				refused := manage.Change{Edits: settings("name=refused"), Valid: x.valid}
				for attempt := range 10 {
					_, err := manager.Reconfigure(c.t.Context(), refused, key)
					if !errors.Is(err, manage.ErrPending) || !strings.HasPrefix(err.Error(), "r4 did not vote") {
						c.t.Fatalf("attempt %d: %v", attempt, err)
					}
					vtime.Elapse(x.pause)
				}
				c.Reconfigure(config.Edits{RemoveClients: keyList("leaked")})
			}, refusingName())
		})
	}
}

// Different changes do use up the votes. Leaving out a replica does not help then. The time in the error also holds if
// clients submit nothing.
//
//make:test-long
func TestTooManyChangesNameTheirExpiry(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		manager, key := c.Operator()
		var first time.Time
		for i := range 8 {
			r, err := manager.Reconfigure(c.t.Context(), settingChange(fmt.Sprint("name=refused", i)), key)
			if !errors.Is(err, manage.ErrPending) {
				c.t.Fatalf("change %d: %v", i, err)
			}
			if i == 0 {
				first = r.Until
			}
		}
		_, err := manager.Reconfigure(c.t.Context(), manage.Change{Edits: anySetting}, key)
		text := fmt.Sprint(err)
		if !strings.Contains(text, "ordered an update after "+first.Format(time.DateTime)) ||
			strings.Contains(text, "--absent") {
			c.t.Errorf("the ninth change: %v", err)
		}
		vtime.Elapse(time.Until(first) + time.Millisecond)
		c.must(c.change(anySetting))
	}, refusingName())
}

// The command asks r1 first. If only r1 reports too many changes, it may be faulty, and the others can do without it.
//
//make:test-long
func TestOneCrowdedReplicaCanBeLeftOut(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		if err := c.change(settings("name=crowded")); !strings.HasSuffix(fmt.Sprint(err), "or add --absent r1") {
			c.t.Fatalf("got %v, want the advice to leave out r1", err)
		}
		c.must(c.change(anySetting, 1))
	}, primetest.WithReplicaOptions(prime.WithConfigCheck(func(cfg prime.Config) error {
		if cfg.Node.ID == 1 && cfg.Cluster.Name == "crowded" {
			return errors.New("8 " + reconfig.TooManyPending)
		}
		return nil
	})))
}
