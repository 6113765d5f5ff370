package bulk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/bench/stall"
	"github.com/primebft/prime/internal/lab/bench/worker"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Options say what is measured.
type Options struct {
	Dir      string   // directory to create; as many times Bytes as there are replicas, and twice more, have to fit
	Command  []string // the program, to which a directory is appended; it calls Serve with its standard input and output
	Group    group.Group
	Bytes    int64 // of the application in the checkpoint
	Lies     []Lie
	Rate     int64           // bytes per second that one replica gives to another; 0: as many as it can
	Rounds   int             // how many times everything is done
	Kill     bool            // also kill the fetching process in the middle of a transfer
	Say      func(string)    // what is going on, for people
	Detector *stall.Detector // of standstills, which are not counted; nil: none are known
}

// bench is a measurement that is going on.
type bench struct {
	o       Options
	ctx     context.Context
	members worker.Cluster[order, answer] // the first fetches
	digest  wire.Digest
	report  *Report
}

// Run measures.
func Run(ctx context.Context, o Options) (*Report, error) {
	members, err := worker.Start[order, answer](ctx, o.Dir, o.Group, config.AuthReplica, config.DefaultLimits(), o.Command)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	b := &bench{o: o, ctx: ctx, members: members, report: &Report{Replicas: o.Group.N(), F: o.Group.F(), Bytes: o.Bytes}}
	if err := b.run(); err != nil {
		return nil, cmp.Or(context.Cause(ctx), fmt.Errorf("bulk: %w", members.Abort(err)))
	}
	members.Close()
	b.report.compare()
	return b.report, nil
}

// run does everything.
func (b *bench) run() error {
	if _, err := b.members.Collect(b.ctx); err != nil { // until all are connected
		return err
	}
	b.o.Say("each of the others writes its checkpoint")
	for _, m := range b.members[1:] {
		a, err := m.Do(order{Kind: prepareOrder, Bytes: b.o.Bytes, Rate: b.o.Rate})
		if err != nil {
			return err
		}
		b.digest = a.Digest
	}
	if err := b.copy(); err != nil {
		return err
	}
	b.report.Copies = nil // the first of everything is slower
	for range b.o.Rounds {
		for _, lie := range b.o.Lies {
			if err := b.measure(lie); err != nil {
				return err
			}
		}
	}
	if b.o.Kill {
		return b.killed()
	}
	return nil
}

// measure does a transfer between two copies.
func (b *bench) measure(lie Lie) error {
	if len(b.report.Copies) == 0 {
		if err := b.copy(); err != nil {
			return err
		}
	}
	if err := b.lie(lie); err != nil {
		return err
	}
	b.o.Say(fmt.Sprintf("transfer, f replicas: %s", lie))
	before, err := b.cpu(false)
	if err != nil {
		return err
	}
	a, err := b.members[0].Do(order{Kind: fetchOrder, Digest: b.digest})
	if err != nil {
		return err
	}
	leg, err := b.leg(a, before)
	if err != nil {
		return err
	}
	if _, err := b.members[0].Do(order{Kind: emptyOrder}); err != nil {
		return err
	}
	if err := b.copy(); err != nil {
		return err
	}
	n := len(b.report.Copies)
	b.report.add(lie, leg, b.report.Copies[n-2], b.report.Copies[n-1], a.Progress)
	return nil
}

// lie tells f processes how to answer.
func (b *bench) lie(lie Lie) error {
	for i, m := range b.members[1:] {
		o := order{Kind: lieOrder, Lie: None}
		if i < b.o.Group.F() {
			o.Lie = lie
		}
		if _, err := m.Do(o); err != nil {
			return err
		}
	}
	return nil
}

// copy has the last process copy its checkpoint to the first.
func (b *bench) copy() error {
	from, to := b.members[len(b.members)-1], b.members[0]
	b.o.Say("copy")
	blocks := (b.o.Bytes+piece-1)/piece*piece + piece // the head takes one
	if rest := b.o.Bytes % piece; rest > 0 {
		blocks -= piece - rest
	}
	before, err := b.cpu(false)
	if err != nil {
		return err
	}
	if _, err := to.Do(order{Kind: copyOrder, Bytes: blocks}); err != nil { // it is ready
		return err
	}
	if _, err := from.Do(order{Kind: sendOrder, To: to.ID}); err != nil {
		return err
	}
	a, err := to.Receive()
	if err != nil {
		return err
	}
	leg, err := b.leg(a, before)
	if err == nil {
		b.report.Copies = append(b.report.Copies, leg)
	}
	return err
}

// killed kills the fetching process when half of a checkpoint is there, and has another one go on.
func (b *bench) killed() error {
	if err := b.lie(Wrong); err != nil {
		return err
	}
	b.o.Say("transfer, killed in the middle")
	m := b.members[0]
	o := order{Kind: fetchOrder, Digest: b.digest, Half: true}
	half, err := m.Do(o)
	if err != nil {
		return err
	}
	if !half.Half {
		return errors.New("the transfer ended before it could be killed: use more bytes")
	}
	if err := m.Restart(b.ctx); err != nil {
		return err
	}
	if _, err := m.Receive(); err != nil {
		return err
	}
	o.Half = false
	a, err := m.Do(o)
	if err != nil {
		return err
	}
	leg, err := b.leg(a, 0)
	if err != nil {
		return err
	}
	r := Resumed{Blocks: half.Progress.Blocks, Before: half.Progress.Done, Seconds: leg.Durable}
	if a.Progress != nil {
		r.Copied, r.Bytes = a.Progress.Copied, a.Progress.Bytes
	}
	b.report.Resumed = append(b.report.Resumed, r)
	_, err = m.Do(order{Kind: emptyOrder})
	return err
}

// cpu is the processor time that all processes have used together, or all but the first, nanoseconds.
func (b *bench) cpu(others bool) (sum int64, err error) {
	for i, m := range b.members {
		if i == 0 && others {
			continue
		}
		a, err := m.Do(order{Kind: cpuOrder})
		if err != nil {
			return 0, err
		}
		sum += a.CPU
	}
	return sum, nil
}

// leg is how long something took without what the machine stood still, and the processor time that it took since that was before.
func (b *bench) leg(a answer, before int64) (Leg, error) {
	others, err := b.cpu(true)
	if err != nil {
		return Leg{}, err
	}
	seconds := func(to int64) (float64, error) {
		window := stall.Span{From: a.From, To: to}
		took := time.Duration(to - a.From)
		if b.o.Detector != nil {
			stalls, err := b.o.Detector.Stalled(b.ctx, window)
			if err != nil {
				return 0, err
			}
			took -= stall.Total(stall.Clip(stalls, window))
		}
		return took.Seconds(), nil
	}
	there, err := seconds(a.There)
	if err != nil {
		return Leg{}, err
	}
	durable, err := seconds(a.Durable)
	b.report.PeakMiB = max(b.report.PeakMiB, a.PeakMiB)
	return Leg{There: there, Durable: durable, CPU: float64(others+a.CPU-before) / 1e9}, err
}
