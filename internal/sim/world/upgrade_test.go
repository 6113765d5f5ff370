package world

import (
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/simtest"
)

// TestUpgrades: whatever program a durable replica is after a start, it keeps the word of the one before.
func TestUpgrades(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	last := uint64(10)
	if simtest.UnderRace {
		last = 2
	}
	for _, upgrade := range Upgrades() {
		t.Run(upgrade, func(t *testing.T) {
			t.Parallel()
			restarts, reborn := 0, 0
			for seed := uint64(1); seed <= last; seed++ {
				r := Run(Options{Seed: seed, Disks: true, Upgrade: upgrade, App: func(int) app.Application { return &chained{} }})
				if r.Violation != nil {
					t.Errorf("seed %d (%s) at %v: %s\n%s --disks --upgrade %s", seed, r.World, r.Violation.At, r.Violation.What,
						r.Replay(), upgrade)
				}
				restarts, reborn = restarts+r.Restarts, reborn+r.Reborn
			}
			if restarts < int(last) || reborn == 0 && !simtest.UnderRace {
				t.Errorf("only %d restarts in %d worlds, %d of them from an image", restarts, last, reborn)
			}
		})
	}
	if err := CheckUpgrade("slower"); err == nil || !strings.Contains(err.Error(), UpgradePacing) {
		t.Errorf("an upgrade that does not exist: %v", err)
	}
}

// TestOnceFailedUpgrades: worlds that once failed. In one a start learned of an ordinal before a view bound it, and the
// replica before had learned of both the other way round. In the other a replica waited half a minute for others who
// had forgotten what it lacked.
func TestOnceFailedUpgrades(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	for seed, upgrade := range map[uint64]string{236: UpgradeDeciding, 3848: UpgradePacing} {
		if r := Run(Options{Seed: seed, Disks: true, Upgrade: upgrade}); r.Violation != nil {
			t.Errorf("seed %d, %s: %s", seed, upgrade, r.Violation.What)
		}
	}
}
