package core_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// configured is a group of four whose replicas' configurations are altered.
func configured(t *testing.T, alter func(*core.Config)) *claim {
	c := newClaim(t, "group f=1"+quietly)
	for i := range c.configs {
		alter(&c.configs[i])
		r, err := core.New(c.configs[i])
		if err != nil {
			t.Fatal(err)
		}
		c.machines[i] = r
	}
	return c
}

// forwarded counts the copies of proposals that replicas other than their leader have sent.
func (c *claim) forwarded() (copies int) {
	for _, s := range c.said {
		if s.env.Kind == wire.KindPrePrepare && s.by != s.env.Sender {
			copies += s.to.Len()
		}
	}
	return copies
}

// TestWhichProposalsAreFlooded: at one site, only proposals without offers are. Between sites, none is, unless
// the rules are too old for replicas to fetch them.
func TestWhichProposalsAreFlooded(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		interval time.Duration
		offered  bool
		rules    int
		copies   int
	}{
		"one site":                 {2 * time.Millisecond, true, feature.Newest, 0},
		"a large group":            {10 * time.Millisecond, true, feature.Newest, 0},
		"no offers":                {2 * time.Millisecond, false, feature.Newest, 6},
		"between sites":            {60 * time.Millisecond, true, feature.Newest, 0},
		"between sites, no offers": {60 * time.Millisecond, false, feature.Newest, 0},
		"between sites, rules 3":   {60 * time.Millisecond, false, 3, 6},
	} {
		c := configured(t, func(cfg *core.Config) { cfg.Timing.Propose, cfg.Rules = x.interval, x.rules })
		for _, r := range c.machines {
			r.Meant(func([]byte) bool { return !x.offered })
		}
		c.expect(c.do("advance 10ms")+c.do("submit r2 a")+c.do("advance 20ms"), "r4: deliver 1: a(r2)")
		if got := c.forwarded(); got != x.copies || c.count(wire.KindRecall) > 0 {
			t.Errorf("%s: %d copies and %d RECALLs, want %d and 0", name, got, c.count(wire.KindRecall), x.copies)
		}
	}
}

// TestWithheldSmallProposal: a leader sends a proposal with one offer to r2 alone. The others fetch it within two more
// message delays than flooding takes, also if some replicas flood as release 3 does.
func TestWithheldSmallProposal(t *testing.T) {
	t.Parallel()
	for _, flooding := range []group.Set{0, group.SetOf(2), group.SetOf(3), group.SetOf(3, 4)} {
		c := configured(t, func(cfg *core.Config) {
			if flooding.Has(cfg.Self) {
				cfg.Pacing.Flood = 2 << 10
			}
		})
		c.do("drop to=r1")
		c.inject(1, group.SetOf(2), c.naming(1, c.offer(1, 1, update("a"))))
		c.expect(c.do("advance 6ms"), "r2: deliver 1: a(r1)", "r3: deliver 1: a(r1)", "r4: deliver 1: a(r1)")
	}
}

// TestEquivocationWithoutFlooding: two proposals with offers prove the leader faulty, however it distributes them.
func TestEquivocationWithoutFlooding(t *testing.T) {
	t.Parallel()
	for _, first := range []group.Set{group.SetOf(2), group.SetOf(2, 3)} {
		c := newClaim(t, "group f=1"+quietly, "drop to=r1")
		a := c.inject(1, first, c.naming(1, c.offer(1, 1, update("a"))))
		c.inject(1, group.SetOf(4), c.naming(1, c.offer(1, 1, update("b"))))
		c.inject(1, c.group.Others(1), &wire.Commit{Vote: c.votes(a)})
		c.expect(c.do("advance 6ms"), "r2: blacklisted peer=r1", "r3: blacklisted peer=r1", "r4: blacklisted peer=r1")
	}
}
