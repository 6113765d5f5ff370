package delivery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/state/transfer"
)

// testOwner is the Owner of a stepper.
type testOwner struct {
	NopOwner
	queue        *[]effect.Delivery
	connected    int
	replaying    bool
	broke, crash error
}

func (o *testOwner) Connected() int            { return o.connected }
func (o *testOwner) Replaying() bool           { return o.replaying }
func (o *testOwner) FailStorage(err error)     { o.broke = err }
func (o *testOwner) FailApplication(err error) { o.crash = err }

func (o *testOwner) Take(spare []effect.Delivery) (all []effect.Delivery) {
	all, *o.queue = *o.queue, spare[:0]
	return all
}

// isolated is an option for a replica without connections.
func isolated(o *Options) { o.Owner.(*testOwner).connected = 1 }

// oneClient is an Owner that keeps the results of one client.
type oneClient struct {
	NopOwner
	key [32]byte
}

func (o oneClient) Asks(client [32]byte) bool { return client == o.key }

// stepper drives an Applier on one goroutine, and is its Checkpoints.
type stepper struct {
	*Applier
	o       Options // of the running epoch
	refused error   // by Enter
	clock   ManualClock
	testOwner
	executed []effect.Delivery
	made     map[uint64]*Checkpoint
}

func newStepper(a app.Application, edit func(*Options)) *stepper {
	s := &stepper{Applier: NewApplier(a, NewRecords(1, 1, 1000, 1000)), made: map[uint64]*Checkpoint{}}
	s.testOwner = testOwner{queue: &s.executed, connected: 4}
	s.o = Options{
		Group: group.MustNew(1, 0), Owner: &s.testOwner, Self: 1, Epoch: 1, Running: 1, Replies: reply.New(1 << 20),
		Checkpoints: s, Clock: &s.clock, Log: slog.New(slog.DiscardHandler),
	}
	if edit != nil {
		edit(&s.o)
	}
	s.refused = s.Enter(s.o)
	return s
}

// roomy makes the stream hold all records of a test.
func (s *stepper) roomy() *stepper {
	s.records.Keep(1<<30, 1<<30)
	return s
}

// nextEpoch enters the following epoch, with the options in s.o.
func (s *stepper) nextEpoch() {
	s.o.Running++
	s.o.Stop = nil
	s.refused = s.Enter(s.o)
}

// give has the application install a checkpoint that the machine has not planned.
func (s *stepper) give(c *Checkpoint) error { return s.install(s.epoch.Load(), c, recovery.Continue) }

func checkpointAt(at app.Position, content Content, open func() (io.ReadCloser, error)) *Checkpoint {
	return &Checkpoint{Target: target(at.Ordinal), Open: open,
		Due: &Due{State: &effect.State{Ordinal: at.Ordinal}, Records: at.Index, Content: content}}
}

// gaugeAt returns the checkpoint of a savedGauge.
func gaugeAt(ordinal uint64) *Checkpoint {
	return checkpointAt(app.Position{Ordinal: ordinal, Index: 1}, Snapshot, opener(fmt.Append(nil, ordinal)))
}

func target(ordinal uint64) transfer.Target {
	return transfer.Target{Ordinal: ordinal, Digest: [32]byte{1}}
}

// execute records ordinals with one update each.
func (s *stepper) execute(from, to uint64) {
	for o := from; o <= to; o++ {
		s.executed = append(s.executed, *delivery(o, 1, 100))
	}
	s.RecordStep()
}

// settle steps until there is nothing to do.
func (s *stepper) settle() {
	for s.RecordStep() == Advanced || s.Step() == Advanced {
	}
}

func (s *stepper) Make(d *Due, taken app.Snapshot) {
	c := &Checkpoint{Due: d}
	if taken != nil {
		var b bytes.Buffer
		if _, err := taken.WriteTo(&b); err != nil {
			panic(err)
		}
		taken.Release()
		c.Open = opener(b.Bytes())
	}
	s.made[d.State.Ordinal] = c
}

func opener(b []byte) func() (io.ReadCloser, error) {
	return func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b)), nil }
}

func (s *stepper) Sketch(*Due, app.Snapshot)                 {}
func (s *stepper) Prepare(*Due)                              {}
func (s *stepper) Miss(*Due)                                 {}
func (s *stepper) Replanned()                                {}
func (s *stepper) SpoolBase() (*Checkpoint, error)           { return nil, errors.ErrUnsupported }
func (s *stepper) Spooled(uint64) ([]app.Record, error)      { return nil, errors.ErrUnsupported }
func (s *stepper) Match(transfer.Target, app.Snapshot) error { return errors.ErrUnsupported }

func (s *stepper) After(ordinal uint64) (*Checkpoint, error) {
	c := *s.made[ordinal]
	c.Target = target(ordinal)
	return &c, nil
}

func (s *stepper) stable(ordinal uint64) { s.Learn(target(ordinal), recovery.Agreed) }

// overruled is an option for a replica that starts after a quorum has overruled its state.
func overruled(o *Options) {
	o.Checkpoints.(*stepper).Judge(func(t *recovery.Trust) {
		t.Overrule(target(1), [32]byte{2})
		t.Start(0, 1, [32]byte{})
	})
}

// savedGauge is a gauge with snapshots.
type savedGauge struct{ gauge }

func (g *savedGauge) Snapshot() (app.Snapshot, error) { return app.Bytes(fmt.Append(nil, g.last)), nil }

func (g *savedGauge) Restore(from io.Reader) error {
	_, err := fmt.Fscan(from, &g.last)
	return err
}

// TestSteppedRecovery: on one goroutine and in virtual time, a slow application requests a checkpoint,
// installs it, and answers queries; a query that cannot be answered times out.
func TestSteppedRecovery(t *testing.T) {
	t.Parallel()
	g := &savedGauge{}
	s := newStepper(g, nil)
	s.execute(1, 200)
	s.stable(200)
	if s.settle(); s.Standing().State != Waiting || s.Plan().Transfer.Fetch != target(200) {
		t.Fatalf("%+v with the plan %+v", s.Standing(), s.Plan())
	}
	s.Fetched(gaugeAt(200))
	s.execute(201, 201)
	s.settle()
	now, never := put(s, 201, "last"), put(s, 999, "last")
	s.settle()
	wantAnswer(t, now, `answered "201" as of 201`)
	if len(never) > 0 {
		t.Fatal("the query ended before its timeout")
	}
	s.clock.Advance(s.clock.Now() + queryPatience)
	wantAnswer(t, never, `not yet "" as of 0`)
	s.records.Close()
	if step := s.Step(); step != Finished {
		t.Errorf("step %d on a closed stream", step)
	}
}

// TestSteppedHistory: an application without snapshots gets its state from a history that was never in a file.
func TestSteppedHistory(t *testing.T) {
	t.Parallel()
	first := newStepper(&gauge{}, func(o *Options) { o.History = history.InMemory(0) })
	first.execute(1, 2)
	cut := delivery(3, 1, 100)
	cut.State = &effect.State{Ordinal: 3, Begins: 2}
	first.executed = append(first.executed, *cut)
	first.settle()

	var given []uint64
	second := newStepper(app.Func(func(r app.Record) []byte {
		given = append(given, r.Ordinal)
		return nil
	}), func(o *Options) { o.History, o.Later, o.Running = history.InMemory(0), true, 2 })
	second.made = first.made
	second.executed = append(second.executed, effect.Delivery{Ordinal: 3, Jump: cut.State})
	second.execute(4, 4)
	if second.settle(); !slices.Equal(given, []uint64{1, 2, 3, 4}) {
		t.Errorf("the application got ordinals %v", given)
	}
}

// leaving is the Checkpoints of a replica that leaves its epoch while it fetches a damaged checkpoint again.
type leaving struct {
	*stepper
	stop chan struct{}
}

func (l leaving) After(uint64) (*Checkpoint, error) {
	close(l.stop)
	return nil, context.Canceled
}

// TestEpochEndsDuringAFetch: an application whose history could not be read before the epoch ended has not failed. It
// gets all records from the checkpoint that begins the next epoch, and none before that is here.
func TestEpochEndsDuringAFetch(t *testing.T) {
	t.Parallel()
	peer := newStepper(&gauge{}, func(o *Options) { o.History = history.InMemory(0) })
	peer.execute(1, 3)
	cut := delivery(4, 1, 100)
	cut.State = &effect.State{Ordinal: 4, Begins: 3}
	peer.executed = append(peer.executed, *cut)
	peer.settle()

	var given []uint64
	stop := make(chan struct{})
	s := newStepper(app.Func(func(r app.Record) []byte {
		given = append(given, r.Ordinal)
		return nil
	}), func(o *Options) { o.History, o.Later, o.Running, o.Stop = history.InMemory(0), true, 2, stop })
	damaged := &Due{State: &effect.State{Ordinal: 2}, Records: 1, Content: History}
	s.made[2] = &Checkpoint{Due: damaged, Open: func() (io.ReadCloser, error) { return nil, io.ErrUnexpectedEOF }}
	s.executed = append(s.executed, effect.Delivery{Ordinal: 2, Jump: damaged.State})
	s.execute(3, 4)
	s.epoch.Load().Checkpoints = leaving{s, stop}
	s.settle()

	s.o.History = history.InMemory(0)
	s.nextEpoch()
	if s.settle(); len(given) > 0 {
		t.Fatalf("without its history the application got ordinals %v", given)
	}
	s.made = peer.made
	s.executed = append(s.executed, effect.Delivery{Ordinal: 4, Jump: cut.State})
	s.execute(5, 5)
	if s.settle(); !slices.Equal(given, []uint64{1, 2, 3, 4, 5}) {
		t.Errorf("the application got ordinals %v; %+v", given, s.Standing())
	}
}

// TestRecoveryContinuesInTheNextEpoch: an application that waits for a checkpoint when its epoch ends gets one in a
// later epoch.
func TestRecoveryContinuesInTheNextEpoch(t *testing.T) {
	t.Parallel()
	for _, lagging := range []bool{true, false} {
		for _, ordinal := range []uint64{200, 201} { // the same checkpoint, or a newer one
			g := &savedGauge{}
			s := newStepper(g, nil)
			if !lagging {
				s.Judge((*recovery.Trust).Condemn)
			}
			s.execute(1, 200)
			s.stable(200)
			if s.settle(); s.Standing().State != Waiting || s.Plan().Lagging != lagging {
				t.Fatalf("lagging %t: the application does not wait: %+v", lagging, s.Standing())
			}
			s.execute(201, 201)
			for range 2 {
				s.nextEpoch()
				s.stable(ordinal)
				if s.settle(); s.Plan().Transfer.Fetch != target(ordinal) {
					t.Fatalf("lagging %t: the plan in epoch %d is %+v", lagging, s.o.Running, s.Plan())
				}
			}
			s.Fetched(gaugeAt(ordinal))
			s.execute(202, 202)
			if s.settle(); s.Standing().State != Following || g.last != 202 {
				t.Errorf("lagging %t: the application is at ordinal %d: %+v", lagging, g.last, s.Standing())
			}
		}
	}
}
