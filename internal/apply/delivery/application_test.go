package delivery

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/appsocket"
)

// The application socket is such an application.
var _ socket = (*appsocket.Server)(nil)

// direct calls the adapter of a replica without a stream.
type direct struct{ *stepper }

func directOf(a app.Application, self int) direct {
	s := newStepper(a, func(o *Options) { o.Self = group.ID(self) })
	s.settle() // opens the application
	return direct{s}
}

func (d direct) deliver(batch []app.Record) ([][]byte, error) { return d.adapter.deliver(batch, 0) }
func (d direct) lost() bool                                   { return d.Standing().State == Waiting }

func (d direct) jump(at app.Position, open func() (io.ReadCloser, error)) error {
	return d.restore(d.epoch.Load(), checkpointAt(at, Snapshot, open), recovery.Continue)
}

// hub carries the state of applications that transfer it themselves, and checks that who sends one at a position sends what the others
// send there.
type hub struct {
	states map[app.Position]string // as of a position
	down   bool                    // nobody answers
	bad    string
}

// own is an application that is the list of everything it was given, and goes its own way.
type own struct {
	hub    *hub
	self   int
	state  []string
	last   app.Position
	gap    bool
	events []string
	lost   func() bool // of what calls it
}

func (o *own) Deliver(batch []app.Record) [][]byte {
	results := make([][]byte, len(batch))
	for i, r := range batch {
		at := r.Position()
		next := at == app.Position{Ordinal: o.last.Ordinal, Index: o.last.Index + 1} || at == app.Position{Ordinal: o.last.Ordinal + 1, Index: 1}
		if o.gap || !next {
			o.hub.bad = fmt.Sprintf("r%d is given %s after %s, gap %v", o.self, at, o.last, o.gap)
		}
		o.last = at
		if r.Update() {
			o.state = append(o.state, string(r.Payload))
			results[i] = fmt.Appendf(nil, "%d", len(o.state))
		}
	}
	return results
}

func (o *own) Gap(after, next app.Position) {
	if after != o.last || !after.Less(next) {
		o.hub.bad = fmt.Sprintf("r%d: gap from %s to %s at %s", o.self, after, next, o.last)
	}
	if o.lost != nil && !o.lost() {
		o.hub.bad = fmt.Sprintf("r%d knows of a gap while updates are taken for it", o.self)
	}
	o.gap = true
	o.events = append(o.events, "gap")
}

func (o *own) TransferPoint(at app.Position, requester int) error {
	o.events = append(o.events, fmt.Sprintf("point %s r%d", at, requester))
	mine := strings.Join(o.state, ",")
	if requester != o.self {
		if at != o.last || o.gap {
			o.hub.bad = fmt.Sprintf("r%d helps at %s and is at %s", o.self, at, o.last)
		}
		if before, ok := o.hub.states[at]; ok && before != mine {
			o.hub.bad = fmt.Sprintf("two states as of %s", at)
		}
		o.hub.states[at] = mine
		return nil
	}
	if !o.gap {
		return nil // nothing is missing
	}
	state, ok := o.hub.states[at]
	if !ok || o.hub.down {
		return errors.New("nobody answers")
	}
	o.state, o.last, o.gap = nil, at, false
	if state != "" {
		o.state = strings.Split(state, ",")
	}
	return nil
}

func (o *own) Reset(uint32) { o.state, o.last = nil, app.Position{} }

// stream draws ordinals of updates, no-ops and transfer points, at least one of r3 at the end.
func stream(t *rapid.T) [][]app.Record {
	var all [][]app.Record
	for o := range uint64(rapid.IntRange(2, 30).Draw(t, "ordinals")) {
		n := rapid.IntRange(0, 4).Draw(t, "records")
		records := []app.Record{{Ordinal: o + 1, Index: 1, Total: 1}}
		if n > 0 {
			records = make([]app.Record, n)
		}
		for i := range n {
			records[i] = app.Record{Ordinal: o + 1, Index: uint32(i + 1), Total: uint32(n), Origin: rapid.IntRange(1, 4).Draw(t, "origin")}
			if rapid.IntRange(0, 5).Draw(t, "point") > 0 {
				records[i].Client, records[i].Payload = [32]byte{1}, fmt.Appendf(nil, "%d.%d", o+1, i)
			}
		}
		all = append(all, records)
	}
	last := uint64(len(all) + 1)
	return append(all, []app.Record{{Ordinal: last, Index: 1, Total: 2, Origin: 2}, {Ordinal: last, Index: 2, Total: 2, Origin: 3}})
}

// TestTransferPoints: wherever replicas jump, whoever else wants a state in the same ordinal, whether it is
// needed, had at once or only at a later point, and although the application starts again: the state at a transfer point and the records
// after it are the state of a replica that never was away.
func TestTransferPoints(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		all, h := stream(t), &hub{states: map[app.Position]string{}}
		always := &own{hub: h, self: 1}
		steady := directOf(always, 1)
		var apps [2]*own // r2 and r3
		var calls [2]direct
		for i := range apps {
			apps[i] = &own{hub: h, self: i + 2}
			calls[i] = directOf(apps[i], i+2)
			apps[i].lost = calls[i].lost
		}
		for o := 0; o < len(all); o++ {
			h.down = o+1 < len(all) && rapid.IntRange(0, 3).Draw(t, "down") == 0
			if _, err := steady.deliver(all[o]); err != nil {
				t.Fatal(err)
			}
			for i := range calls {
				at := all[o][len(all[o])-1].Position()
				switch rapid.IntRange(0, 9).Draw(t, "event") {
				case 0: // its records are lost
					if o+1 == len(all) {
						break
					}
					if err := calls[i].jump(at, nil); err != nil {
						t.Fatal(err)
					}
					continue
				case 1: // the application starts again, with nothing: as if everything were lost
					if o+1 == len(all) {
						break
					}
					apps[i] = &own{hub: h, self: i + 2}
					calls[i] = directOf(apps[i], i+2)
					apps[i].lost = calls[i].lost
					if err := calls[i].jump(at, nil); err != nil {
						t.Fatal(err)
					}
					continue
				}
				results, err := calls[i].deliver(all[o])
				if err != nil || len(results) != len(all[o]) {
					t.Fatal(err, len(results))
				}
			}
		}
		for i := range apps {
			if calls[i].lost() || strings.Join(apps[i].state, ",") != strings.Join(always.state, ",") {
				t.Fatalf("r%d ends with %v, lost %v; want %v", i+2, apps[i].state, calls[i].lost(), always.state)
			}
		}
		if h.bad != "" {
			t.Fatal(h.bad)
		}
	})
}

// saved is an application that the replicas transfer.
type saved struct {
	state []byte
	err   error
}

func (s *saved) Deliver(batch []app.Record) [][]byte {
	results := make([][]byte, len(batch))
	for i := range batch {
		s.state = append(s.state, batch[i].Payload...)
		results[i] = bytes.Clone(s.state)
	}
	return results
}

func (s *saved) Snapshot() (app.Snapshot, error) { return app.Bytes(bytes.Clone(s.state)), s.err }

func (s *saved) Restore(from io.Reader) (err error) {
	s.state, err = io.ReadAll(from)
	return err
}

// TestJumps: what becomes of applications of each way when the stream goes on after a jump.
func TestJumps(t *testing.T) {
	t.Parallel()
	at := app.Position{Ordinal: 9, Index: 1}
	open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("nine")), nil }
	next := []app.Record{{Ordinal: 10, Index: 1, Total: 1, Origin: 1, Client: [32]byte{1}, Payload: []byte("+")}}
	s := directOf(&saved{}, 1)
	if err := s.jump(at, open); err != nil {
		t.Fatal(err)
	}
	if got, err := s.deliver(next); err != nil || string(got[0]) != "nine+" {
		t.Fatalf("%q, %v", got, err)
	}
	if err := s.jump(at, nil); err == nil || !strings.Contains(err.Error(), "the other replicas write none") {
		t.Error(err)
	}
	broken := errors.New("broken")
	if err := s.jump(at, func() (io.ReadCloser, error) { return nil, broken }); !errors.Is(err, broken) {
		t.Error(err)
	}
	p := directOf(app.Func(func(app.Record) []byte { return nil }), 1)
	if err := p.jump(at, open); err == nil || !strings.Contains(err.Error(), "app.Snapshotter") {
		t.Error(err)
	}
}

// TestRecordsJump: watchers are told where the stream goes on, the application follows, and digest and count continue those of the
// checkpoint.
func TestRecordsJump(t *testing.T) {
	t.Parallel()
	execute := func(s *stepper, from, to uint64) {
		for o := from; o <= to; o++ {
			d := delivery(o, int(o%3), 10)
			if o%10 == 0 {
				d.State = &effect.State{Ordinal: o}
			}
			s.executed = append(s.executed, *d)
		}
		s.RecordStep()
	}
	var first []uint64
	a := &hooked{delivers: func(batch []app.Record) { first = append(first, batch[0].Ordinal) }}
	whole, s := newStepper(&savedGauge{}, nil).roomy(), newStepper(a, nil).roomy()
	execute(whole, 1, 20)
	whole.settle()
	head := whole.made[10].Due
	data, _ := whole.made[10].Open()
	if state, _ := io.ReadAll(data); head.At().Ordinal != 10 || string(state) != "10" {
		t.Fatalf("the batch of the checkpoint at %v ends at %s", head.At(), state)
	}
	execute(s, 1, 3)
	s.made[10], s.executed = whole.made[10], append(s.executed, effect.Delivery{Ordinal: 10, Jump: head.State})
	s.RecordStep()
	var gone *RecordsGone
	if _, err := s.records.Next(t.Context(), 4); !errors.As(err, &gone) || gone.Oldest != 11 {
		t.Fatalf("%v", err)
	}
	if p := s.records.Position(); p.Ordinal != 10 || p.Digest != head.Digest || p.Count != head.Delivered {
		t.Fatalf("%+v", p)
	}
	execute(s, 11, 20)
	if got, want := s.records.Position(), whole.records.Position(); got != want {
		t.Fatalf("%+v, want %+v", got, want)
	}
	if s.Step(); a.last != 10 || len(first) > 0 {
		t.Fatalf("the application is at ordinal %d, after batches from %v", a.last, first)
	}
	s.settle()
	got, want := s.made[20].Due, whole.made[20].Due
	if got.Delivered != want.Delivered || got.Digest != want.Digest || got.At() != want.At() {
		t.Fatalf("the next checkpoint has %+v, want %+v", got, want)
	}
	if b := s.Standing(); b.Bytes != 0 || b.Ordinal != 20 || first[0] != 11 {
		t.Fatalf("%+v after batches from %v", b, first)
	}
}

// TestRecordsRejoin: an application that was too far behind can go on after a gap, one that has failed cannot.
func TestRecordsRejoin(t *testing.T) {
	t.Parallel()
	a := &resuming{}
	s := newStepper(a, nil)
	s.execute(1, 2)
	if s.settle(); fmt.Sprint(a.calls) != "[reset 1 2]" {
		t.Fatalf("it was not behind: %v", a.calls)
	}
	s.execute(3, 200)
	if s.settle(); !strings.HasPrefix(a.calls[len(a.calls)-1], "gap") || s.Standing().Ordinal != 200 {
		t.Fatalf("calls %v: %+v", a.calls, s.Standing())
	}
	a.calls = nil
	s.fail(errKilled)
	(&run{s}).from(checkpointAt(app.Position{Ordinal: 300, Index: 1}, Nothing, nil))
	if len(a.calls) > 0 || s.Plan().Phase != recovery.Failed {
		t.Fatalf("a failed application continues: %v", a.calls)
	}
}
