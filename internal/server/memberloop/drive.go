// Package memberloop runs the membership state machine of a replica in real time. Driver steps the machine, and
// Requests sends its requests to other replicas over the operator protocol.
package memberloop

import (
	"context"
	"sync"
	"time"

	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sys/chans"
)

// Driver runs the membership.Member of a replica: it steps the Member, sends its requests, and passes its output to
// Obey. The owner must set Self, which returns the input of a step, and Obey before Run.
type Driver struct {
	Requests *Requests
	Began    time.Time // when its clock showed 0
	Self     func() membership.Self
	// Obey carries out the output of a step, and returns true to end Run. The Member is locked meanwhile, so Obey may
	// wait for the disk, but must not call With or wait for a peer.
	Obey func(*membership.Output) (done bool)
	// Observe, if set, is shown each report that a peer returns, before the Member is.
	Observe func(membership.Peer, *membership.Report)

	turn   chan struct{} // full while member is in use; not a mutex, because a step may wait for the disk
	member *membership.Member
	news   chan struct{} // has something when Step has to be called
}

// NewDriver is the driver of a Member that is made with New.
func NewDriver(began time.Time, requests *Requests, cfg membership.Config) (*Driver, error) {
	d := &Driver{Requests: requests, Began: began, turn: make(chan struct{}, 1), news: make(chan struct{}, 1)}
	var err error
	d.member, err = membership.New(d.Now(), cfg)
	return d, err
}

// Now is the instant that the Member's clock shows.
func (d *Driver) Now() clock.Instant { return clock.Instant(time.Since(d.Began)) }

// Config is the Member's, which never changes.
func (d *Driver) Config() *membership.Config { return d.member.Config() }

// Wake requests a step because the result of Self has changed. It never blocks.
func (d *Driver) Wake() { chans.Wake(d.news) }

// With calls use with the Member locked, and then requests a step.
func (d *Driver) With(use func(now clock.Instant, m *membership.Member)) {
	d.turn <- struct{}{}
	use(d.Now(), d.member)
	<-d.turn
	d.Wake()
}

// Run runs the Member until it is needed no more, or ctx ends.
func (d *Driver) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	defer d.Requests.Close()
	defer asking.Wait()
	defer cancel()
	for {
		wake, done := d.step(ctx, &asking)
		if done {
			return
		}
		timer := time.NewTimer(wake)
		select {
		case <-timer.C:
		case <-d.news:
		case <-ctx.Done():
		}
		timer.Stop()
		if ctx.Err() != nil {
			return
		}
	}
}

// step has the Member decide once, and returns how long nothing needs to happen after that.
func (d *Driver) step(ctx context.Context, asking *sync.WaitGroup) (wake time.Duration, done bool) {
	self := d.Self()
	d.turn <- struct{}{}
	defer func() { <-d.turn }()
	out := d.member.Step(d.Now(), self)
	for i := range out.Ask {
		request := out.Ask[i]
		asking.Go(func() {
			a := d.Requests.Ask(ctx, &request)
			if d.Observe != nil && a.Err == nil && a.Report != nil {
				d.Observe(request.To, a.Report)
			}
			d.With(func(now clock.Instant, m *membership.Member) { m.Answered(now, request.Question, a) })
		})
	}
	return out.Wake.Sub(d.Now()), d.Obey(out)
}
