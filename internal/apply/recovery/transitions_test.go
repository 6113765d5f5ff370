package recovery

import (
	"fmt"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/state/transfer"
)

// A move changes the facts, or makes the planned call.
type move func(*Machine, *Facts)

func holds(first, last uint64) move {
	return func(_ *Machine, f *Facts) { f.Stream = Range{first, last} }
}
func reports(s State) move { return func(_ *Machine, f *Facts) { f.Application.State = s } }
func judged(e event) move  { return func(_ *Machine, f *Facts) { e(&f.Trust) } }
func knows(p Proof, at uint64) move {
	return func(_ *Machine, f *Facts) { f.Epoch.Newest[p] = ownAt(at) }
}
func leases(at uint64) move {
	return func(_ *Machine, f *Facts) { f.Leased = append(f.Leased, ownAt(at)) }
}
func coreNeeds(at uint64) move {
	return func(_ *Machine, f *Facts) { f.Transfers.CoreNeeds = ownAt(at) }
}

func spools(base uint64) move {
	return func(_ *Machine, f *Facts) {
		f.Transfers.Spool = Spool{Phase: SpoolRunning, Base: ownAt(base), Stored: true}
	}
}

func fetches(at uint64) move {
	return func(_ *Machine, f *Facts) { f.Transfers.Head, f.Transfers.Fetching = ownAt(at), at }
}

func calls(o Outcome) move {
	return func(m *Machine, f *Facts) {
		c := m.Plan(f).Call
		m.Begin(c, f)
		m.Done(o, c.Target.Ordinal, f)
	}
}

func all(moves ...move) move {
	return func(m *Machine, f *Facts) {
		for _, next := range moves {
			next(m, f)
		}
	}
}

func describe(p Plan) string {
	text := p.Phase.String()
	if c := p.Call; c.Kind != None {
		text += ", " + kindNames[c.Kind]
		if c.Target != (transfer.Target{}) {
			text += fmt.Sprint(" ", c.Target.Ordinal, [...]string{"", " replacing", " present", " resuming"}[c.Mode])
		}
	}
	if p.Transfer.Fetch.Ordinal != 0 {
		text += fmt.Sprint(", fetch ", p.Transfer.Fetch.Ordinal)
	}
	if p.AskCheckpoint {
		text += ", ask"
	}
	return text
}

// TestTransitions shows the main transitions, for an application with snapshots that begins at ordinal 0.
func TestTransitions(t *testing.T) {
	behind := holds(10, 20)
	spooled := all(spools(10), coreNeeds(30), holds(1, 1))
	restored := all(spooled, calls(Succeeded))
	replayed := all(restored, calls(Succeeded), fetches(30))
	proved := all(replayed, calls(Succeeded))
	for name, c := range map[string]struct {
		moves move
		want  string
	}{
		"not asked yet":        {all(holds(0, 5), reports(Unknown)), "opening, Open"},
		"ahead of the stream":  {all(holds(0, 5), reports(Ahead)), "skipping, Apply"},
		"in the stream":        {holds(0, 5), "following, Apply"},
		"blank, without peers": {reports(Blank), "opening"},
		"failed":               {all(holds(0, 5), calls(Crashed)), "failed"},
		"named start":          {all(holds(0, 5), knows(Named, 5)), "following, Apply, ask"},

		"behind":             {behind, "needing, ask"},
		"out of reach":       {all(behind, knows(Agreed, 9)), "needing, ask"},
		"agreed":             {all(behind, knows(Agreed, 15)), "needing, fetch 15"},
		"attested":           {all(behind, knows(Attested, 15)), "needing, fetch 15"},
		"attested, disputed": {all(behind, knows(Attested, 15), judged(dissent)), "needing, ask"},
		"attested, overruled": {all(holds(11, 20), knows(Attested, 15), judged(quorum), judged(started)),
			"needing, ask"},
		"leased":    {all(behind, leases(15)), "installing, Install 15"},
		"installed": {all(behind, leases(15), calls(Succeeded)), "following, Apply"},
		"condemned": {all(holds(0, 20), judged(forced), leases(15)), "installing, Install 15 replacing"},

		"base stored":   {spooled, "installing, InstallBase 10 replacing"},
		"base restored": {restored, "replaying, Replay 30"},
		"spool broke":   {all(restored, calls(SpoolBroke)), "needing, fetch 30, ask"},
		"at the goal":   {replayed, "matching, Match 30, fetch 30"},
		"differed":      {all(replayed, calls(Differed)), "needing, fetch 30, ask"},
		"matched":       {all(proved, holds(30, 30), leases(30)), "installing, Install 30 present"},
		"goal moved":    {all(proved, fetches(0), coreNeeds(40)), "replaying, Replay 40"},

		// These are beyond the default bounds of TestEveryState.
		"installed, before the fetcher's next report": {
			all(proved, holds(30, 30), leases(30), calls(Succeeded)), "following, Apply, fetch 30"},
		"replayed, with a new spool at the newest checkpoint": {
			all(restored, calls(Succeeded), coreNeeds(0), knows(Agreed, 40), holds(50, 50), spools(40)),
			"needing, ask"},
		"matched, then condemned": {
			all(proved, judged(forced), coreNeeds(0), holds(30, 30), knows(Agreed, 30), spools(30),
				func(_ *Machine, f *Facts) { f.Transfers.Spool.Base.Digest = others }), "needing, fetch 30"},
	} {
		m, f := New(0), Facts{Application: Application{Way: app.EnginesWay}}
		c.moves(&m, &f)
		if got := describe(m.Plan(&f)); got != c.want {
			t.Errorf("%s: %s; want %s", name, got, c.want)
		}
	}
}
