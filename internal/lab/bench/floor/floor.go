package floor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/bench/stall"
	"github.com/primebft/prime/internal/lab/bench/worker"
	"github.com/primebft/prime/internal/proto/group"
)

// Floor is n running processes.
type Floor struct {
	members worker.Cluster[order, answer]
	clock   stall.Clock
	leg     uint32
}

// Start makes a cluster in folder dir and starts a process for each member. command is the program and its arguments, to which
// the folder of a member is appended; it calls Serve with its standard input and output.
func Start(ctx context.Context, dir string, g group.Group, auth config.Auth, limits config.Limits, command ...string) (*Floor, error) {
	members, err := worker.Start[order, answer](context.WithoutCancel(ctx), dir, g, auth, limits, command)
	if err != nil {
		return nil, err
	}
	if _, err = members.Collect(ctx); err != nil { // until all are connected
		return nil, fmt.Errorf("floor: %w", members.Abort(err))
	}
	return &Floor{members: members, clock: stall.NewClock()}, nil
}

// Times before a measurement.
const (
	start  = 50 * time.Millisecond  // for every process to read the order
	warmUp = 500 * time.Millisecond // of the load itself, unless the measurement is shorter
)

// run has every process do the same leg at the same time.
func (f *Floor) run(ctx context.Context, o order, duration time.Duration) ([]answer, stall.Span, error) {
	f.leg++
	o.Leg = f.leg
	window := stall.Span{}
	for _, again := range []bool{false, true} {
		if again { // all are ready
			window.From = f.clock.Now() + int64(start+min(warmUp, duration))
			window.To = window.From + int64(duration)
			o = order{Leg: f.leg, From: window.From, To: window.To}
		}
		for _, m := range f.members {
			if err := m.Send(o); err != nil {
				return nil, window, fmt.Errorf("floor: %w", err)
			}
		}
		answers, err := f.members.Collect(ctx)
		if err != nil {
			return nil, window, fmt.Errorf("floor: %w", err)
		} else if again {
			return answers, window, nil
		}
	}
	return nil, window, nil
}

// Broadcast is how many updates of payload bytes, in batches, every process has handed over at least, and in which time.
func (f *Floor) Broadcast(ctx context.Context, batch, payload int, d time.Duration) (updates float64, in stall.Span, err error) {
	return f.updates(ctx, order{Kind: broadcastLeg, Batch: batch, Payload: payload}, d)
}

// Copy is how many such updates could be handed over if their bytes were only copied over plain TLS and hashed.
func (f *Floor) Copy(ctx context.Context, batch, payload int, d time.Duration) (updates float64, in stall.Span, err error) {
	return f.updates(ctx, order{Kind: copyLeg, Batch: batch, Payload: payload}, d)
}

// tries is how often a leg in which some process has got nothing done, as on a machine that stands still, is done again, each
// time for twice as long.
const tries = 6

func (f *Floor) updates(ctx context.Context, o order, d time.Duration) (least float64, window stall.Span, err error) {
	for try := 0; try < tries && least == 0 && err == nil; try++ {
		var answers []answer
		answers, window, err = f.run(ctx, o, d<<try)
		for i, a := range answers {
			if i == 0 || a.Updates < least {
				least = a.Updates
			}
		}
	}
	return least, window, err
}

// Rounds is how long six rounds take: the median over the processes of each one's median.
func (f *Floor) Rounds(ctx context.Context, d time.Duration) (time.Duration, error) {
	for try := range tries {
		answers, _, err := f.run(ctx, order{Kind: roundsLeg}, d<<try)
		if err != nil {
			return 0, err
		}
		var medians []int64
		for _, a := range answers {
			if a.Laps > 0 {
				medians = append(medians, a.LapNS)
			}
		}
		if len(medians) > 0 {
			slices.Sort(medians)
			return time.Duration(medians[len(medians)/2]), nil
		}
	}
	return 0, errors.New("floor: no process has finished six rounds")
}

// Close ends all processes and returns what they have said on standard error.
func (f *Floor) Close() string { return f.members.Close() }
