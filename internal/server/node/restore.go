package node

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/state/transfer"
)

// errStopped ends a restoration because the replica is to end.
var errStopped = errors.New("stopped")

// restoreNote is the time between two lines of the log of people that say how far a restoration is.
const restoreNote = 10 * time.Second

// past is what a replica remembers of its earlier lives. What the core executes when it is given that again goes to the
// application, as it did then; what it says was said.
type past struct {
	host.Past
	timing core.Timing // of this start
	part   bool        // only a part of the log is left, and nothing that follows from it leaves this replica
	whole  bool        // the application is given all records, also those of earlier epochs, before the replica goes on
	say    *slog.Logger

	at atomic.Uint64 // record of the log that is being gone through; any goroutine may read it
}

// percent is how much of what has to be gone through has been.
func (r *past) percent() int {
	first, next := r.Start.From, r.Log.Extent().Next
	if at := r.at.Load(); at > first && next > first {
		return int(100 * (at - first) / (next - first))
	}
	return 0
}

// restore makes the core what it was. The loop's clock goes on from its last instant.
func (l *loop) restore(r *past, stop <-chan struct{}) error {
	begun := time.Now()
	said := begun
	took := &Start{LogBytes: r.Log.Extent().Bytes, Ordinal: r.Start.Ordinal, ImageBytes: r.Start.Size()}
	last, err := l.host.Restore(&r.Past, func(e *wal.Entry, out *effect.Output) error {
		l.outlet.replayed(out)
		if e == nil {
			took.ImageMS = 1e3 * time.Since(begun).Seconds()
			return nil
		}
		if took.Inputs++; took.Inputs%64 != 0 {
			return nil
		}
		r.at.Store(e.In)
		if now := time.Now(); now.Sub(said) > restoreNote {
			said = now
			r.say.Info("replaying the write-ahead log", "percent", r.percent(), "ordinal", l.status().Executed)
		}
		return l.serveWhileReplaying(stop)
	})
	if err != nil && r.part && !errors.Is(err, errStopped) {
		r.say.Warn("the remaining write-ahead log could be replayed only up to this ordinal",
			"ordinal", l.status().Executed, "why", err)
		err = nil
	}
	if err != nil {
		return err
	}
	if r.whole {
		if err := l.serveWhileReplaying(stop); err != nil {
			return err
		}
	}
	if !l.vouched(stop) {
		return errStopped
	}
	took.MS = 1e3 * time.Since(begun).Seconds()
	l.started.Store(took)
	r.say.Info("finished replaying the write-ahead log", "ordinal", l.status().Executed, "inputs", took.Inputs,
		"took", time.Since(begun).Round(time.Millisecond))
	was := l.host.Core().Status()
	l.before = was.CatchUp
	l.outlet.recall(was.Blacklist)
	l.clock = clock.NewRealAt(last + 1)
	l.now = l.clock.Now()
	l.host.Resume(l.now, l.clock.Wall(), r.timing)
	l.flush()
	return nil
}

// await waits until the core has the state with which it can begin. It is given nothing else before: replicas that have
// executed nothing must not begin an order of their own.
func (l *loop) await(stop <-chan struct{}) bool {
	l.restoring.Store(true)
	defer l.restoring.Store(false)
	l.seek() // it ends once nobody awaits a state any more, so it must not begin earlier
	for {
		select {
		case <-l.events.ready:
		case c := <-l.ask:
			c <- l.status()
		case c := <-l.drain:
			l.drains = append(l.drains, c)
		case do := <-l.aside:
			do()
		case <-stop:
			return false
		}
		l.now = l.clock.Now()
		if l.tell() {
			l.flush()
		}
		if executed, _, _ := l.host.Core().Progress(); executed > 0 {
			return true
		}
	}
}

// serveWhileReplaying answers whoever asks, and waits for an application that is behind.
func (l *loop) serveWhileReplaying(stop <-chan struct{}) error {
	l.watchful.Store(true)
	for {
		select {
		case <-stop:
			return errStopped
		case c := <-l.ask:
			c <- l.status()
			continue
		case c := <-l.drain:
			l.drains = append(l.drains, c)
			continue
		default:
		}
		// A core without a state has delivered nothing. The records of earlier epochs then arrive only after the replay.
		executed, _, _ := l.host.Core().Progress()
		if executed == 0 || !l.outlet.congested(0) && l.outlet.backlog() <= l.outlet.limit {
			return nil
		}
		select {
		case <-stop:
			return errStopped
		case c := <-l.ask:
			c <- l.status()
		case c := <-l.drain:
			l.drains = append(l.drains, c)
		case <-l.poke:
		}
	}
}

// replayed lets what was executed happen again, for the application, and forgets the rest.
func (o *outlet) replayed(out *effect.Output) {
	o.deliver(out.Deliver)
	if out.Stable != nil {
		o.checkpoints.Known(transfer.Target{Ordinal: out.Stable.Ordinal, Digest: out.Stable.Digest})
	}
	for i := range out.Evidence {
		o.convict(&out.Evidence[i])
	}
}

// restored restores, if there is something to, and says whether the loop may go on.
func (l *loop) restored(stop <-chan struct{}) bool {
	if l.past == nil {
		return true
	}
	defer wake(l.outlet.executed.ready) // the recorder reports a missing checkpoint only after the replay
	defer l.restoring.Store(false)
	err := l.restore(l.past, stop)
	if err == nil {
		return true
	}
	if !errors.Is(err, errStopped) {
		l.broke(fmt.Errorf("cannot replay the write-ahead log: %w", err))
	}
	return false
}
