package cluster

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/sim/vtime"
)

// loseDisks restarts replicas with only their keys and configuration.
func loseDisks(t *testing.T, lost ...*resident) {
	t.Helper()
	lose(t, lost...)
	for _, r := range lost {
		r.identityOnly(t)
		r.open(t)
	}
}

// wantWaiting checks that replicas have signed nothing after a minute of virtual time, and that their state has a text.
func wantWaiting(t *testing.T, text string, all ...*resident) {
	t.Helper()
	vtime.Elapse(time.Minute)
	for _, r := range all {
		if s := r.Status(); s.Counters.Signed > 0 || !strings.Contains(s.State, text) {
			t.Fatalf("%s has signed %d messages, and is %s; want %q", r.name, s.Counters.Signed, s.State, text)
		}
	}
}

// firstStart does what prime first-start does.
func firstStart(t *testing.T, r *resident) (string, error) {
	t.Helper()
	c, err := control.Dial(within(t), r.dir)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	return c.FirstStart(within(t))
}

// blankResidents starts all replicas as with --settings: they have never run, and nothing says so.
func (p *plan) blankResidents(t *testing.T) []*resident {
	t.Helper()
	for _, r := range p.all {
		r.identityOnly(t)
		r.open(t)
	}
	return p.all
}

// TestLostDisksDoNotStartEmpty: one replica without its disk gets a new key. If there are more, none of them signs,
// also after a restart.
//
//make:test-long
//make:test-virtual durable/1
func TestLostDisksDoNotStartEmpty(t *testing.T) {
	skipIfShort(t)
	for _, mode := range []config.StorageMode{config.StorageDurable, config.StorageEphemeral} {
		for i, state := range []string{"", "renewing: ", "starting: ", "starting: "} {
			runInVirtualTime(t, fmt.Sprint(mode, "/", i+1), func(t *testing.T) {
				all := newPlan(t, 1, 0, func(c *config.Cluster, n *config.Node) {
					quick(c, n)
					n.Storage.Mode = mode
				}).residents(t)
				for _, r := range all {
					submitRounds(t, r, "before "+r.name, 1)
				}
				wantExecuted(t, 4, all...)
				lost := all[:i+1]
				if loseDisks(t, lost...); len(lost) == 1 {
					wantNoSignature(t, lost[0], 1)
					submitRounds(t, all[1], "after", 1)
					wantExecuted(t, 5, all...)
					return
				}
				wantWaiting(t, state, lost...)
				lose(t, lost...)
				for _, r := range lost {
					r.open(t)
				}
				wantWaiting(t, state, lost...)
			})
		}
	}
}

// TestLostDiskOfIdleCluster: the replica gets a new key although no peer has heard of it.
func TestLostDiskOfIdleCluster(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		all := newPlan(t, 1, 0, quick).residents(t)
		loseDisks(t, all[3])
		wantNoSignature(t, all[3], 1)
		submitRounds(t, all[0], "after", 1)
		wantExecuted(t, 1, all...)
	})
}

// TestFirstStart: replicas in empty directories wait until an operator confirms each of them, and then need no new
// keys. The confirmation does not outlast the disks, and is refused while a survivor contradicts it.
func TestFirstStart(t *testing.T) {
	skipIfShort(t)
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		all := newPlan(t, 1, 0, quick).blankResidents(t)
		wantWaiting(t, "prime first-start", all...)
		for _, r := range all {
			if text, err := firstStart(t, r); err != nil || text != r.name+" starts as a new replica" {
				t.Fatalf("%s: %q, %v", r.name, text, err)
			}
			vtime.Elapse(5 * time.Second)
		}
		for _, r := range all {
			submitRounds(t, r, "first "+r.name, 1)
		}
		wantExecuted(t, 4, all...)
		text, err := firstStart(t, all[0])
		if epoch := all[0].Status().Epoch; err != nil || !strings.Contains(text, "nothing was changed") || epoch != 1 {
			t.Errorf("the command is repeated in epoch %d: %q, %v", epoch, text, err)
		}

		loseDisks(t, all[:3]...)
		wantWaiting(t, "quorum loss", all[:3]...)
		for _, r := range all[:3] {
			_, err := firstStart(t, r)
			wantRefusal(t, err, "r4 reports that it has run before")
		}
		wantWaiting(t, "quorum loss", all[:3]...)
	})
}

// TestFirstStartOfAQuorum: a confirmation outlasts a crash that follows it at once. The replicas that the operator
// leaves out get new keys from the quorum.
//
//make:test-long
func TestFirstStartOfAQuorum(t *testing.T) {
	skipIfShort(t)
	for _, size := range []struct{ f, k int }{{1, 0}, {1, 1}, {2, 0}} {
		runInVirtualTime(t, fmt.Sprintf("f=%d,k=%d", size.f, size.k), func(t *testing.T) {
			p := newPlan(t, size.f, size.k, quick)
			all, quorum := p.blankResidents(t), p.Group.Quorum()
			for _, r := range all[:quorum] {
				vtime.Elapse(time.Second)
				if _, err := firstStart(t, r); err != nil {
					t.Fatal(err)
				}
				lose(t, r)
				r.open(t)
			}
			vtime.Elapse(20 * time.Second)
			for _, r := range all {
				submitRounds(t, r, "first "+r.name, 1)
			}
			wantExecuted(t, len(all), all...)
			if epoch := all[0].Status().Epoch; int(epoch) != 1+len(all)-quorum {
				t.Errorf("epoch %d after the key rotations of %d replicas", epoch, len(all)-quorum)
			}
		})
	}
}

// TestConfigurationInCodeNeedsMarkNew: an empty directory is new only if the program has marked it.
func TestConfigurationInCodeNeedsMarkNew(t *testing.T) {
	skipIfShort(t)
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		p := newPlan(t, 1, 0, quick)
		all, configs := p.all, make([]prime.Config, 4)
		start := func(prepare func(cfg *prime.Config)) {
			for i := range all {
				prepare(&configs[i])
				all[i].ledger = &ledger{}
				all[i].openWith(t, configs[i], all[i].ledger)
			}
		}
		for i := range all {
			configs[i] = p.Load(i + 1)
		}
		start(func(cfg *prime.Config) {
			cfg.Dir = filepath.Join(t.TempDir(), "data")
			if err := config.MarkNew(cfg.Dir); err != nil {
				t.Fatal(err)
			}
		})
		testcluster.WaitRunning(t, all...)
		submitRounds(t, all[0], "first", 1)
		wantExecuted(t, 1, all...)

		lose(t, all...)
		start(func(*prime.Config) {})
		submitRounds(t, all[0], "second", 1)
		wantExecuted(t, 2, all...)

		lose(t, all...)
		start(func(cfg *prime.Config) { cfg.Dir = t.TempDir() })
		wantWaiting(t, "config.MarkNew", all...)
	})
}

// TestAllDisksLostUnderRules1: peers that have executed nothing do not show that a directory is new.
func TestAllDisksLostUnderRules1(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		p := newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) { c.Rules = config.ReleaseRules })
		all := p.residents(t)
		lose(t, all...)
		all[0].identityOnly(t)
		wantRefusal(t, refusal(p.Load(1), &ledger{}), "under rules 1", filepath.Join(all[0].dir, config.NewFile))
	})
}

// runInVirtualTime is vtime.Run for a subtest that lets time pass.
func runInVirtualTime(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { vtime.TestOn(t, vtime.NewNetwork(), test) })
}
