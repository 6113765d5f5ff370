package core_test

import (
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestOnlyChangesAreLogged gives each message of the protocol scripts twice to a copy of its receiver. A message that
// changes the saved state must be logged, and a repeated one that does not must not be.
func TestOnlyChangesAreLogged(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	forEachScript(t, func(t *testing.T, path string) {
		s, seen := &script{}, map[wire.Kind]int{}
		stepping := func(id group.ID, in core.Input) func(*effect.Output) {
			if m := in.Message; m != nil && !slices.Contains(measures, m.Kind) && !t.Failed() &&
				s.machine(id) == core.Machine(s.machines[id.Index()]) {
				if seen[m.Kind]++; seen[m.Kind] <= 40 {
					checkLogged(t, s, id, m)
				}
			}
			return func(*effect.Output) {}
		}
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			switch s.run(t, d); d.Cmd {
			case "group":
				s.stepping = stepping
			case "equivocate": // see TestImageBeforeEveryStep
				s.stepping = nil
			}
			return d.Expected
		})
	})
}

func checkLogged(t *testing.T, s *script, id group.ID, m *wire.Envelope) {
	under, err := rules.Of(rules.Newest)
	if err != nil {
		t.Fatal(err)
	}
	logs := func(r *core.Replica, m *wire.Envelope) bool {
		out := effect.Output{Known: true}
		if err := r.Replay(s.now, core.Input{Message: m}, &core.Facts{Met: s.group.All()}, &out); err != nil {
			t.Fatal(err)
		}
		return !out.Known || len(out.Evidence) > 0
	}
	before, after := loadImage(t, s, id), loadImage(t, s, id)
	logs(before, nil)
	logs(after, nil)
	for _, repeated := range []bool{false, true} {
		logged := logs(after, m)
		if change := under.Same(before, after); change != nil && !logged || change == nil && logged && repeated {
			t.Errorf("%s at %v: %s of %s: repeated %v, logged %v, change: %v", id, s.now, m.Kind, m.Sender, repeated,
				logged, change)
		}
		logs(before, m)
	}
}

// TestFloodsAreNotLogged has r4 send 4,000 different messages of one kind in a second.
func TestFloodsAreNotLogged(t *testing.T) {
	t.Parallel()
	const rate, far = 64 << 10, 1 << 30
	c := newClaim(t, "group f=1")
	cfg := c.configs[2]
	cfg.Limits.OriginRate = rate
	beyond := func(i uint64) wire.PreorderID {
		return wire.PreorderID{Origin: 2, Position: wire.Position{Incarnation: 1, Seq: far + i}}
	}
	for _, x := range []struct {
		budget  int // the burst and one second
		message func(i uint64) wire.Message
	}{
		{0, func(i uint64) wire.Message { return &wire.PreorderRequest{Seq: far + i} }},
		{0, func(i uint64) wire.Message { return &wire.Parts{List: []wire.Part{{ID: beyond(i)}}} }},
		{0, func(i uint64) wire.Message {
			return &wire.PreorderAck{Incarnations: c.membership(), Parts: []wire.AckPart{{ID: beyond(i)}}}
		}},
		{0, func(i uint64) wire.Message { return c.proposal(1, i) }},
		{0, func(i uint64) wire.Message { return &wire.Commit{Vote: wire.Vote{View: 1, Ordinal: i}} }},
		{0, func(i uint64) wire.Message { return &wire.Report{View: 1, Executed: i} }},
		{rate / 2, func(i uint64) wire.Message { return c.summary(i, 1) }},
		{rate / 2, func(i uint64) wire.Message {
			return &wire.Summary{Number: i, Vector: wire.Vector{3: beyond(i).Position}}
		}},
		{rate / 2, func(i uint64) wire.Message {
			return &wire.SummaryMatrix{View: 1, Rows: wire.Rows{3: c.sign(4, c.summary(i, 1))}}
		}},
		{rate / 2, func(i uint64) wire.Message { return &wire.NewLeader{View: far + i} }},
		{rate / 2, func(i uint64) wire.Message { return &wire.Checkpoint{Ordinal: far + i} }},
	} {
		r, err := core.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		logged := func(now clock.Instant, m wire.Message) int {
			e, out := c.sign(4, m), effect.Output{}
			if r.Step(now, core.Input{Message: e}, &out); out.Known {
				return 0
			}
			return len(e.Raw)
		}
		bytes, now := 0, clock.Instant(time.Hour)
		for i := range uint64(4000) {
			now = now.Add(time.Second / 4000)
			bytes += logged(now, x.message(i+1))
		}
		if bytes < x.budget*49/50 || bytes > x.budget*51/50 {
			t.Errorf("%s: %d bytes are logged, want %d", x.message(1).Kind(), bytes, x.budget)
		}
		progress := &wire.Summary{Number: far, Vector: slices.Repeat(wire.Vector{beyond(far).Position}, 4)}
		if logged(now, progress) == 0 {
			t.Errorf("after a flood of %s, a summary with progress is dropped", x.message(1).Kind())
		}
	}
}

// TestOnlyTheFirstCertificateCounts executes a request with two certificates, and has a correct origin submit two.
func TestOnlyTheFirstCertificateCounts(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]string{" rules=7": "abc", " rules=8": "ab", "": "ab"} {
		c, counted := newClaim(t, "group f=1"+version+quietly), ""
		for _, r := range c.machines {
			r.Certificates(func(payload []byte) bool { return payload[0] != 'a' })
		}
		c.machines[2].EndBy(func(u *wire.Update, _ int64) bool {
			if u.Verdict != wire.InvalidVotes {
				counted += string(u.Payload)
			}
			return false
		})
		c.do("drop to=r4")
		c.inject(4, c.group.Others(4),
			&wire.PreorderRequest{Seq: 1, Updates: []wire.Update{update("a"), update("b"), update("c")}})
		c.do("advance 20ms")
		c.step(2, core.Input{Submit: []wire.Update{update("d"), update("e")}})
		if c.do("advance 50ms"); counted != want+"de" {
			t.Errorf("group%s: %q could end the epoch, want %q", version, counted, want+"de")
		}
	}
}
