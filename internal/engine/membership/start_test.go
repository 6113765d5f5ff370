package membership

import (
	"testing"

	"github.com/primebft/prime/internal/engine/host"
)

// Start only compares epochs, so the one before, this one and the one after stand for all.
const thisEpoch = 3

func allSetups() (all []Setup) {
	for b := range 1 << 7 {
		s := Setup{thisEpoch, b&1 != 0, b&2 != 0, b&4 != 0, b&8 != 0, b&16 != 0, b&32 != 0, b&64 != 0, false}
		if !s.Resets || !s.Durable && s.Tracked { // config.Validate refuses the others
			all = append(all, s)
		}
	}
	return all
}

func allDirectories() (all []Directory) {
	markers := []Directory{{}, {Marker: DamagedMarker}}
	losses := []Loss{{}, {OnlyLog: true}}
	for e := uint32(thisEpoch - 1); e <= thisEpoch+1; e++ {
		markers = append(markers, Directory{Marker: EphemeralMarker, Marked: e},
			Directory{Marker: DurableMarker, Marked: e}, Directory{Marker: DurableMarker, Marked: e, Copied: true})
		losses = append(losses, Loss{Epoch: e}, Loss{OnlyLog: true, Epoch: e})
	}
	for _, d := range markers {
		for b := range 16 {
			d.New, d.Moved, d.RecordedHere, d.Chain = b&1 != 0, b&2 != 0, b&4 != 0, uint32(b/8*thisEpoch)
			for d.Rotation = NoRotation; d.Rotation <= RotationGranted; d.Rotation++ {
				for _, d.Loss = range losses {
					if all = append(all, d); d.Rotation == NoRotation || d.Rotation == RotationGranted {
						break
					}
				}
			}
		}
	}
	return all
}

func allSituations(yield func(Situation) bool) {
	var rest []Situation
	for i := range 9 {
		rest = append(rest, Situation{Log: Log(i % 3), Answer: Outcome(i / 3)})
	}
	for _, h := range []Handoff{{sawEnd, false}, {missedEnd, false}, {missedUntracked, false}, {missedUntracked, true},
		{unconfirmed, false}, {unconfirmed, true}} {
		rest = append(rest, Situation{Previous: h})
	}
	setups, directories := allSetups(), allDirectories()
	for _, s := range rest {
		for _, s.Setup = range setups {
			for _, s.Directory = range directories {
				if !yield(s) {
					return
				}
			}
		}
	}
}

func effectsOf(p Plan, emptyLog bool) effects {
	e := effects{Survey: p.Survey, Refusal: p.Refusal, NewKey: p.Record != NoCause, Loss: p.Loss}
	if p.Survey != NoSurvey || p.Refusal != NotRefused {
		return e
	}
	e.Settled, e.Finished, e.Withdrew = p.Settle, p.FinishRotation, p.Withdraw
	e.Role, e.Blank, e.MarkedEarly, e.Restored = p.Role, p.Blank, p.MarkEarly, p.Handoff(true, false).restored
	if p.CheckFor(emptyLog) == FullCheck {
		m := p.Memory(FullCheck, host.Memory{Said: 1})
		e.Asks, e.New, e.SaidNothing = !m.Intact, m.New, m.Said == 0
	}
	return e
}

// recorded returns the decision of release 4, with two corrections. A blank directory under rules 1 is refused whatever
// the peers say. A replica that waits for a new key which its directory lacks creates another one, and keeps the extent
// of the recorded loss.
func recorded(s Situation, emptyLog bool) effects {
	if !s.Tracked {
		s.Answer = Objection
	}
	if s.Rotation != RotationKeyless {
		return startRelease4(s, emptyLog)
	}
	s.Rotation = RotationPending
	e := startRelease4(s, emptyLog)
	if e.Role != Signs && !e.Withdrew && !e.NewKey {
		e.NewKey, e.Loss = true, s.Loss
	}
	return e
}

// violation returns the rule that the plan of a signing replica breaks, without reference to release 4.
func violation(s Situation, p Plan, emptyLog bool) string {
	check, from := p.CheckFor(emptyLog), s.Previous.exit
	lost := s.Rotation == RotationPending || s.Rotation == RotationKeyless
	reachable := s.Tracked && !s.Alone && !s.NoPort &&
		(!s.OwnTransport || s.Answer == Objection && !(s.Copied && s.Moved) && !lost)
	switch {
	case !s.HasKey || s.Log != LogUntried || p.Record != NoCause:
		return "it signs without its key or its log"
	case lost && !s.Loss.OnlyLog && (s.Loss.Epoch == 0 || s.Loss.Epoch >= s.Epoch):
		return "it signs despite a recorded loss"
	case from == noExit && s.Marker == DamagedMarker, from == noExit && s.Marker == EphemeralMarker && s.Marked >= s.Epoch:
		return "it signs again after a run without a log"
	case from == unconfirmed && check != FullCheck:
		return "it drops the suspicion of the previous epoch"
	case reachable && s.Durable && from != sawEnd && check == NoCheck:
		return "it does not look for a rollback"
	case check == BoundedCheck && (from == sawEnd || !s.Tracked || s.Alone || s.NoPort):
		return "it waits for answers that it does not need or cannot get"
	case check == BoundedCheck && !p.Memory(check, host.Memory{}).Intact:
		return "its check is not bounded"
	case s.blank() && emptyLog && !s.Resets && s.Rotation == NoRotation && (from == noExit || from == unconfirmed) &&
		(check != FullCheck || !p.Memory(check, host.Memory{Blank: true}).Blank):
		return "it may sign with its old key after the loss of its disk"
	case p.LegacyRule != s.OwnTransport:
		return "it replays an old log with the wrong execution rule"
	}
	return ""
}

// TestStartForEveryInput compares Start with the recorded decisions, and checks its invariants.
//
//make:test-slow
func TestStartForEveryInput(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	count, refusals := 0, map[Refusal]bool{}
	for s := range allSituations {
		p := Start(s)
		count, refusals[p.Refusal] = count+1, true
		for _, empty := range []bool{false, true} {
			if got, want := effectsOf(p, empty), recorded(s, empty); got != want {
				t.Fatalf("%+v, empty log %t:\n got %+v\nwant %+v", s, empty, got, want)
			}
			if p.Survey != NoSurvey || p.Refusal != NotRefused || p.Role != Signs {
				continue
			}
			if v := violation(s, p, empty); v != "" {
				t.Fatalf("%+v, empty log %t: %s: %+v", s, empty, v, p)
			}
		}
	}
	if t.Logf("%d situations", count); len(refusals) != int(LogRequired)+1 {
		t.Errorf("only these refusals occur: %v", refusals)
	}
}

// TestRejoiningForEveryInput: rules 7 change the start only for ephemeral replicas that can rotate their keys. Those
// keep the invariants, and are refused only in the directory of a durable replica.
func TestRejoiningForEveryInput(t *testing.T) {
	t.Parallel()
	for old := range allSituations {
		s := old
		s.Rejoining = true
		p := Start(s)
		switch {
		case !s.Rejoins():
			if want := Start(old); p != want {
				t.Fatalf("%+v:\n got %+v\nwant %+v", s, p, want)
			}
		case s.first() && s.Marker == DurableMarker:
			if p.Refusal != WasDurable {
				t.Fatalf("%+v is not refused: %+v", s, p)
			}
		case p.Refusal != NotRefused:
			t.Fatalf("%+v is refused: %+v", s, p)
		case p.Role == Signs && violation(s, p, true) != "":
			t.Fatalf("%+v: %s: %+v", s, violation(s, p, true), p)
		case p.Role != Signs && p.Record == NoCause && s.Rotation != RotationPending:
			t.Fatalf("%+v is silent without a new key: %+v", s, p)
		}
	}
}

// The operator's trust in a log changes only whether the replica replays it. It does not let the replica sign.
func TestSurvivorForEveryInput(t *testing.T) {
	t.Parallel()
	salvaged := 0
	for distrusted := range allSituations {
		if !distrusted.Durable || !distrusted.lost() || distrusted.Loss != (Loss{}) {
			continue
		}
		s := distrusted
		s.Loss.Survivor = true
		got, want := Start(s), Start(distrusted)
		if want.Role == Silent && s.first() && s.Log == LogUntried && s.HasKey {
			want.Role = Salvages
			salvaged++
		}
		want.Loss.Survivor = want.Record == UnusableNewKey
		if got != want {
			t.Fatalf("%+v:\n got %+v\nwant %+v", s, got, want)
		}
	}
	if salvaged == 0 {
		t.Error("no survivor replays its log")
	}
}

// TestHandoff follows a directory into a second epoch.
func TestHandoff(t *testing.T) {
	t.Parallel()
	intact := Directory{Marker: DurableMarker, Marked: 1}
	copied := Directory{Marker: DurableMarker, Marked: 1, Copied: true}
	for name, c := range map[string]struct {
		first                     Directory
		tracked, uncertain, ended bool
		want                      Check
		isNew                     bool
	}{
		"took part in the end":      {intact, true, false, true, NoCheck, true},
		"missed the end":            {intact, true, false, false, BoundedCheck, true},
		"waited for a key":          {Directory{Rotation: RotationPending}, true, true, false, BoundedCheck, true},
		"left during its check":     {Directory{New: true}, true, true, false, FullCheck, true},
		"blank, left during it":     {Directory{}, true, true, false, FullCheck, false},
		"rules 1, took part":        {intact, false, false, true, NoCheck, true},
		"rules 1, missed the end":   {Directory{New: true}, false, false, false, FullCheck, true},
		"rules 1, a copy, and late": {copied, false, false, false, FullCheck, false},
	} {
		setup := Setup{Epoch: 1, Durable: true, Tracked: c.tracked, HasKey: true}
		h := Start(Situation{Setup: setup, Directory: c.first, Answer: NoObjection}).Handoff(c.uncertain, c.ended)
		setup.Epoch, setup.Tracked = 2, true
		p := Start(Situation{Setup: setup, Directory: intact, Previous: h})
		if got := p.CheckFor(true); got != c.want || p.Memory(got, host.Memory{}).New != c.isNew {
			t.Errorf("%s: %+v", name, p)
		}
	}
}
