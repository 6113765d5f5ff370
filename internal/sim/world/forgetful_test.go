package world

import (
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/simtest"
)

// reborn is a core that now and then goes on as another one that remembers the same: it loses what only serves
// efficiency.
type reborn struct {
	core   *core.Replica
	rules  *rules.Rules
	cfg    core.Config
	every  int
	steps  int
	births int
	until  clock.Instant
	fail   func(error)
}

func (r *reborn) Step(now clock.Instant, in core.Input, out *effect.Output) {
	r.core.Step(now, in, out)
	if r.steps++; r.steps%r.every != 0 || now >= r.until {
		return
	}
	header := wire.Header{Sender: r.cfg.Self, Epoch: r.cfg.Epoch, Incarnation: r.cfg.Incarnations[r.cfg.Self.Index()]}
	again, err := rules.Begin(r.core, r.cfg, header, now)
	if err == nil {
		err = r.rules.Same(r.core, again)
	}
	if err != nil {
		r.fail(err)
		return
	}
	r.core = again.(*core.Replica)
	r.births++
}

func (r *reborn) Deadline() clock.Instant { return r.core.Deadline() }
func (r *reborn) Status() core.Status     { return r.core.Status() }

// TestForgetful: worlds whose cores lose everything that they need not remember, in the middle of anything, hold all
// promises and come to the same end; and what remains has everything that it had.
func TestForgetful(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	births := 0
	for seed := uint64(1); seed <= 8; seed++ {
		p := draw(seed)
		p.limits.Recon = false // whoever has forgotten whom it sent parts sends them again
		by, err := rules.Of(rules.Newest)
		if err != nil {
			t.Fatal(err)
		}
		var all []*reborn
		o := Options{Seed: seed}
		report := run(&o, p, func(cfg core.Config) (core.Machine, error) {
			c, err := core.New(cfg)
			if err != nil {
				return nil, err
			}
			r := &reborn{core: c, rules: by, cfg: cfg, every: 97, until: p.stormEnd,
				fail: func(err error) { t.Errorf("seed %d: %v", seed, err) }}
			all = append(all, r)
			return r, nil
		})
		for _, r := range all {
			births += r.births
		}
		if report.Violation != nil {
			t.Errorf("seed %d at %v: %s", seed, report.Violation.At, report.Violation.What)
		}
	}
	if births < 500 {
		t.Errorf("only %d cores", births)
	}
}
