package world

import (
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/attack/generate"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/internal/sim/simtest"
)

// The bits of a scenario of FuzzHost. The two lowest say which of r1 to r4 is Byzantine.
const (
	withViewChange = 4 << iota // the first leader is cut off, and later the second
	withCatchUp                // a replica is cut off, and needs segments or, with withRestart, a checkpoint
	withRestart                // replicas are durable, and all restart at the end of the fault phase
	withThreshold              // proofs are threshold signatures, and clients sign their updates
	withSpray                  // the adversary sends all kinds of messages all the time
	withLateAttack             // it attacks only while updates are checked against the latency bound
)

// shortPlan returns a run of four replicas with small windows that takes a few thousand steps.
func shortPlan(number int, scenario uint8, source generate.Source) *plan {
	const ms = time.Millisecond
	at := func(n int) clock.Instant { return clock.Instant(time.Duration(n) * ms) }
	p := &plan{group: group.MustNew(1, 0), rules: number, stormEnd: at(60), judged: true, check: true,
		threshold: scenario&withThreshold != 0, auth: scenario&withThreshold != 0,
		net: kernel.NetPlan{LatencyMin: ms / 2, LatencyMax: ms, TimelyMax: ms, HiccupMax: ms},
		limits: core.Limits{UpdateBytes: 64, RequestBytes: 128, RequestUpdates: 3, InFlight: 2, PendingBytes: 64 << 10,
			Sessions: 64, SessionWindow: 64, OrdinalWindow: 2, History: 2, CheckpointOrdinals: 3, Recon: true},
		pacing:    core.Pacing{Named: 1 << 20},
		generated: &generatedPlan{budget: 250, spray: scenario&withSpray != 0, source: source},
		serve:     servePlan{rounds: 2}}
	for range p.group.N() {
		p.replicas = append(p.replicas, replicaPlan{crash: clock.Never, timing: core.Timing{Retransmit: 20 * ms,
			Fetch: 2 * ms, Suspect: core.Suspect{KLat: 1500, Ping: 20 * ms, Check: 2 * ms, Window: time.Second}}})
	}
	faulty := group.FromIndex(int(scenario % 4))
	p.replicas[faulty.Index()].attacks = []string{generated}
	p.setLimits()
	if scenario&withLateAttack != 0 {
		p.generated.from = serving
	}
	if scenario&withViewChange != 0 {
		p.stormEnd = at(120)
		p.net.Cuts = append(p.net.Cuts, kernel.Cut{From: at(25), Until: at(60), Side: group.SetOf(1)},
			kernel.Cut{From: at(75), Until: at(110), Side: group.SetOf(2)})
	}
	if scenario&withCatchUp != 0 {
		if scenario&withRestart == 0 {
			p.limits.History, p.limits.CheckpointOrdinals = 100, 0
		}
		p.stormEnd = at(120)
		behind := group.FromIndex((faulty.Index() + 2) % 4)
		p.net.Cuts = append(p.net.Cuts, kernel.Cut{From: at(2), Until: at(100), Side: group.SetOf(behind), Lost: true})
	}
	if scenario&withRestart != 0 {
		p.disks = make([]diskPlan, p.group.N())
		for i := range p.disks {
			p.disks[i].falls = []fall{{at: p.stormEnd - at(3), back: p.stormEnd - at(2), power: i%2 == 0}}
		}
	}
	c := client{id: kernel.ClientID(1), next: uint64(kernel.Calendar / 1000)}
	for i := 0; at(4*i) < p.stormEnd; i++ {
		c.next++
		p.work.submissions = append(p.work.submissions, submission{at: at(4 * i), to: group.FromIndex(i % 4),
			updates: []wire.Update{{Client: c.id, Seq: c.next, Payload: []byte("update")}}})
	}
	for i := range 6 {
		p.serve.load = append(p.serve.load, offering{160 * i, group.FromIndex(i % 4), 1})
	}
	return p
}

// FuzzHost runs the hosts of a small cluster under each protocol version, with all checkers. The input steers the
// choices of the generated adversary.
func FuzzHost(f *testing.F) {
	rng := rand.NewChaCha8([32]byte{})
	for number := range uint8(rules.Newest) {
		for i, scenario := range []uint8{withViewChange | withRestart, withCatchUp | withThreshold | withSpray} {
			choices := make([]byte, 256)
			_, _ = rng.Read(choices)
			f.Add(number, scenario|(number+uint8(i))%4, rng.Uint64(), choices)
		}
	}
	f.Add(uint8(1), uint8(121), uint64(46), []byte{}) // a summary makes number 0 of an incarnation eligible
	f.Fuzz(func(t *testing.T, number, scenario uint8, seed uint64, choices []byte) {
		simtest.NotUnderRace(t)
		o := Options{Seed: 1, Rules: 1 + int(number)%rules.Newest}
		source := &steered{Random: rand.New(rand.NewPCG(seed, 0)), Input: choices}
		if r := run(&o, shortPlan(o.Rules, scenario, source), nil); r.Violation != nil {
			t.Fatalf("rules %d, %s, at %v: %s", o.Rules, r.World, r.Violation.At, r.Violation.What)
		}
	})
}

// heardKinds is a trace that removes from missing the kinds of messages that others hear from one replica.
type heardKinds struct {
	from    string
	missing map[string]bool
}

var hears = regexp.MustCompile(` hears (\S+) of (r\d) `)

func (h *heardKinds) Write(line []byte) (int, error) {
	if strings.HasSuffix(string(line), " from "+h.from+"\n") {
		if m := hears.FindSubmatch(line); m != nil && string(m[2]) == h.from {
			delete(h.missing, string(m[1]))
		}
	}
	return len(line), nil
}

// TestNumbersAtTheirEdges: under every protocol version, no generated message crashes or stalls a correct replica. The
// runs continue until they have reached each part of the protocol, and the verifier has passed every kind of message.
func TestNumbersAtTheirEdges(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	missing := map[string]bool{"a view change": true, "catch-up": true, "a state transfer": true, "a restart": true,
		"the latency bound": true}
	for kind := wire.Kind(1); kind <= wire.LastKind; kind++ {
		missing[kind.String()] = true
	}
	scenarios := []uint8{withViewChange, withCatchUp | withRestart, withViewChange | withThreshold, withCatchUp}
	runs, crashes := 0, 0
	for ; runs < len(scenarios)*rules.Newest || len(missing) > 0 && runs < 200; runs++ {
		round, i := runs/len(scenarios), runs%len(scenarios)
		faulty := (1 + round*i) % 4 // r2 leads the first view change
		o := Options{Seed: uint64(runs), Rules: rules.Newest - round%rules.Newest}
		p := shortPlan(o.Rules, scenarios[i]|withSpray|uint8(faulty), nil)
		if p.generated.budget = 500; len(missing) > 0 {
			o.Trace = &heardKinds{from: group.FromIndex(faulty).String(), missing: missing}
		}
		r := run(&o, p, nil)
		if r.Violation != nil {
			t.Fatalf("run %d, rules %d (%s) at %v: %s", runs, o.Rules, r.World, r.Violation.At, r.Violation.What)
		}
		crashes += p.generated.crashes
		for what, reached := range map[string]bool{"a view change": r.Views > 1, "catch-up": r.CaughtUp > 0,
			"a state transfer": r.Transfers > 0, "a restart": r.Restarts > 0, "the latency bound": r.Held > 0} {
			if reached {
				delete(missing, what)
			}
		}
	}
	if t.Logf("%d runs", runs); len(missing) > 0 {
		t.Errorf("no run reaches %v", slices.Sorted(maps.Keys(missing)))
	}
	if crashes > runs/10 {
		t.Errorf("the adversary's own core crashes in %d of %d runs, which then test little", crashes, runs)
	}
}

// TestGenerated runs seeds with the generated adversary. Most must check updates against the latency bound, and some
// must do so while an adversary leads. A seed gives the same run twice.
func TestGenerated(t *testing.T) {
	simtest.NotUnderRace(t)
	t.Parallel()
	const seeds = 14
	bounded, led := 0, 0
	for seed := uint64(1); seed <= seeds; seed++ {
		o := Options{Seed: seed, Generated: true}
		r := Run(o)
		if r.Violation != nil {
			t.Errorf("seed %d (%s) at %v: %s", seed, r.World, r.Violation.At, r.Violation.What)
		}
		if r.Held > 0 {
			bounded++
		}
		if r.Closest[suffered] > 0 {
			if led++; led == 1 && Run(o).Hash != r.Hash {
				t.Errorf("seed %d gives two different runs", seed)
			}
		}
	}
	if bounded <= seeds/2 || led == 0 {
		t.Errorf("%d of %d runs check the latency bound, %d under a Byzantine leader", bounded, seeds, led)
	}
}

// steered is a generate.Source for a fuzzer. It is a random stream in which the fuzzer's input replaces some choices,
// so a short input reaches every part of a run, and a change to the input leaves all earlier choices as they were.
type steered struct {
	Random generate.Source
	Input  []byte // pairs of bytes: how many choices to leave to Random, and the choice after them
	passed int
}

// IntN implements generate.Source.
func (s *steered) IntN(n int) int {
	choice := s.Random.IntN(n)
	if len(s.Input) < 2 {
		return choice
	}
	if s.passed++; s.passed > int(s.Input[0]) {
		choice, s.Input, s.passed = int(s.Input[1])%n, s.Input[2:], 0
	}
	return choice
}

// TestSteered: the input replaces the choices at its positions, and no others.
func TestSteered(t *testing.T) {
	t.Parallel()
	plain := rand.New(rand.NewPCG(1, 1))
	s := &steered{Random: rand.New(rand.NewPCG(1, 1)), Input: []byte{2, 7, 0, 9, 5}}
	for i := range 20 {
		want := plain.IntN(1 << 30)
		if replaced, ok := map[int]int{2: 7, 3: 9}[i]; ok {
			want = replaced
		}
		if got := s.IntN(1 << 30); got != want {
			t.Errorf("choice %d is %d, want %d", i, got, want)
		}
	}
}
