package world

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// A durable replica may be another program after each start. What it finds in its log is what the one before has
// received and said, so it must keep that one's word, however it would have decided itself.

// The ways in which the program of a replica changes when it starts again, for Options.Upgrade.
const (
	// UpgradePacing draws everything anew that only says when something is done.
	UpgradePacing = "pacing"
	// UpgradeDeciding lets programs that are replaced overlook some of the votes that they could send. The next one has to
	// make good for that.
	UpgradeDeciding = "deciding"
	// UpgradeRelease2 begins with the program of release 2.
	UpgradeRelease2 = "release2"
)

// Upgrades are the names of all of them.
func Upgrades() []string { return []string{UpgradePacing, UpgradeDeciding, UpgradeRelease2} }

// CheckUpgrade is an error that lists them unless a name is one of them, or empty.
func CheckUpgrade(name string) error {
	if name == "" || slices.Contains(Upgrades(), name) {
		return nil
	}
	return fmt.Errorf("unknown upgrade %q; use one of %s", name, strings.Join(Upgrades(), ", "))
}

// rules is the number of those that a world has; 0: the newest. Release 2 knows no later ones than 2.
func (o *Options) rules() int {
	if o.Rules == 0 && o.Upgrade == UpgradeRelease2 {
		return 2
	}
	return o.Rules
}

// lives is how often a node has started again.
func (n *node) lives() int { return len(n.ends) }

// setupOf is the setup of a node's next process, whose program may be that of an earlier release.
func (w *world) setupOf(n *node) *driver.Setup {
	if w.plan.generated != nil && !n.correct() {
		return w.setup.Unrestrained()
	}
	former := w.setup.Rules.Former
	if w.options.Upgrade == UpgradeRelease2 && n.disk != nil && n.lives() == 0 && former != nil {
		return w.setup.RunBy(former)
	}
	return w.setup
}

// draws is the source of what is drawn for one life of a node, nil if its program is as it always was.
func (w *world) draws(n *node) *rand.Rand {
	if w.options.Upgrade != UpgradePacing || n.disk == nil || n.lives() == 0 {
		return nil
	}
	return rand.New(rand.NewPCG(w.options.Seed, 400+uint64(n.ID)<<16+uint64(n.lives())))
}

// pacing is how a node's program spreads its work. Nothing takes longer than usual, or updates could miss their bound.
func (w *world) pacing(n *node) core.Pacing {
	rng := w.draws(n)
	if rng == nil {
		return w.plan.pacing
	}
	return core.Pacing{Coalescing: kernel.Span(rng, 1, 2*time.Millisecond), Eager: 16 + rng.IntN(16),
		Slice:  1 + rng.IntN(40),
		Status: kernel.Span(rng, 100*time.Millisecond, 500*time.Millisecond), Urgent: 1 + rng.IntN(4),
		Flood: w.plan.pacing.Flood, Named: w.plan.pacing.Named}
}

// timing is a node's timers, from its plan.
func (w *world) timing(n *node) core.Timing {
	t, rng := n.plan.timing, w.draws(n)
	if rng == nil {
		return t
	}
	for _, d := range []*time.Duration{&t.Request, &t.Ack, &t.Summary, &t.Matrix, &t.Propose, &t.Recon} {
		*d = kernel.Span(rng, 0, *d)
	}
	t.Fetch, t.Retransmit = kernel.Span(rng, t.Fetch/3, t.Fetch), kernel.Span(rng, t.Retransmit/2, t.Retransmit)
	return t
}

// hesitant is a program that overlooks now and then what it could say because of a message.
type hesitant struct {
	core.Machine
	rng *rand.Rand
}

// hesitate wraps a node's program if it will be replaced by a better one.
func (w *world) hesitate(n *node) {
	replaced := func(f fall) bool { return f.at > w.now && !f.full }
	if w.options.Upgrade == UpgradeDeciding && slices.ContainsFunc(w.plan.disks[n.ID.Index()].falls, replaced) {
		rng := rand.New(rand.NewPCG(w.options.Seed, 500+uint64(n.ID)<<16+uint64(n.lives())))
		n.Host.Wrap(func(m core.Machine) core.Machine { return &hesitant{m, rng} })
	}
}

// Step implements core.Machine.
func (h *hesitant) Step(now clock.Instant, in core.Input, out *effect.Output) {
	out.Past = in.Message != nil && h.rng.IntN(3) == 0 // whoever is reminded of the past only learns
	h.Machine.Step(now, in, out)
	out.Past = false
}
