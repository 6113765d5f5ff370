package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/engine/membership"
)

// The states of a replica, as State has them; some are followed by a colon and details.
const (
	StateRunning           = string(membership.Running)
	StateApplicationBehind = "application-behind"
	StateApplicationFailed = "application-failed"
	StateApplicationWaits  = "application-transferring" // for the state of others, at a transfer point, or of a checkpoint
	StateDraining          = "draining"
	StateRestoring         = "restoring" // what a durable replica was given before its start is being given to it again
	StateCrashed           = "crashed"
	StateClosed            = "closed"
	// These are what it does about its epoch.
	StateStarting  = string(membership.Confirming)
	StateRenewing  = string(membership.Rekeying)
	StateResetting = string(membership.Resetting)
	StateJoining   = string(membership.Joining)
	StateLeaving   = string(membership.Leaving)
	StateCutOff    = string(membership.CutOff)
)

// State is what the replica is doing, in a word and perhaps details: running, application-behind, application-failed,
// application-transferring, starting, renewing, resetting, joining, leaving, restoring, disconnected, draining,
// crashed, closed.
func (n *Node) State() string {
	if what := n.crash.Load(); what != nil {
		return StateCrashed + ": " + *what
	}
	select {
	case <-n.stop:
		if n.leaving.Load() {
			return StateLeaving + ": the next epoch begins"
		}
		return StateClosed
	default:
	}
	switch a := n.deliver.Standing(); a.State {
	case delivery.Failed:
		return fmt.Sprintf("%s: %s", StateApplicationFailed, firstLine(a.Why))
	case delivery.Behind:
		return fmt.Sprintf("%s: missed from ordinal %d", StateApplicationBehind, a.MissedFrom)
	case delivery.Waiting, delivery.Lacking:
		return StateApplicationWaits
	}
	if n.closing.Load() {
		return StateDraining
	}
	doubts := n.loop.asking.Load()
	if l := n.life.Load(); l != nil && l.inState(doubts) {
		return string(l.state) + ": " + l.why
	}
	if doubts {
		return StateStarting
	}
	if n.Restoring() && n.loop.past == nil {
		return StateJoining
	}
	if n.Restoring() {
		return fmt.Sprintf("%s: %d %% of the log", StateRestoring, n.loop.past.percent())
	}
	if l := n.life.Load(); l != nil && l.state == membership.CutOff {
		return StateCutOff + ": " + l.why
	}
	return StateRunning
}

// inState reports whether it is what the replica does before anything else.
func (l *life) inState(doubts bool) bool {
	switch l.state {
	case membership.Rekeying, membership.Resetting, membership.Leaving:
		return true
	}
	return doubts && l.state == membership.Confirming
}

// Restoring reports whether the replica still goes through its log and takes no part in anything.
func (n *Node) Restoring() bool { return n.loop.restoring.Load() }

// Close refuses new updates, waits until those that were accepted have been executed and answered by the application,
// for Timing.Drain at most, and then ends the replica. An error says what was left undone. Only the first Close has an
// effect.
func (n *Node) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), n.cfg.Node.Timing.Drain)
	defer cancel()
	return n.end(n.Drain(ctx))
}

// CloseNow ends the replica at once. Updates that were accepted may or may not be executed by the others.
func (n *Node) CloseNow() error {
	n.shutInput()
	return n.end(nil)
}

// Drain refuses new updates and waits until those that were accepted have been executed and answered by the
// application.
func (n *Node) Drain(ctx context.Context) error {
	n.shutInput()
	drained := make(chan struct{})
	select {
	case n.loop.drain <- drained:
	case <-n.loopDone:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("accepted updates were not executed in time: %w", ctx.Err())
	}
	select {
	case <-drained:
	case <-n.loopDone:
	case <-ctx.Done():
		return fmt.Errorf("accepted updates were not executed in time: %w", ctx.Err())
	}
	return nil
}

func (n *Node) shutInput() {
	n.closing.Store(true)
	n.loop.submits.close()
}

// end stops every goroutine, from the input to the output, and waits for it.
func (n *Node) end(err error) error {
	n.closeOnce.Do(func() {
		close(n.stop)
		n.checkpoints.Stop()
		<-n.loopDone
		n.pool.Close() // lets go of the transport's readers
		n.closeErr = errors.Join(err, n.net.Close())
		if n.leaving.Load() { // the application goes on
			n.workers.Wait()
			<-n.deliver.Ended()
			close(n.done)
			return
		}
		n.deliver.Interrupt() // a worker may be writing a snapshot that it waits for
		n.workers.Wait()
		select {
		case <-n.deliver.Ended():
		case <-time.After(delivery.Grace):
			n.closeErr = errors.Join(n.closeErr, errBusy)
		}
		append(n.formerStores, n.checkpoints).close()
		close(n.done)
	})
	<-n.done
	return n.closeErr
}

// firstLine is a text without what follows its first line.
func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

// crashed ends the replica because it found itself to be wrong.
func (n *Node) crashed(p any, stack []byte) {
	what := fmt.Sprint(p)
	n.crash.Store(&what)
	n.loop.submits.close()
	n.log.Error("internal error: this replica is stopping, and the other replicas continue without it; please report "+
		"this bug", "what", what, "last_input", n.loop.lastInput(), "events", n.monitor.RecentEvents(),
		"stack", string(stack))
	func() {
		defer func() { _ = recover() }() // the machine is broken: so may be its status
		n.final = n.loop.status()
	}()
	go n.CloseNow()
}

// Done is closed when the replica has ended, by Close or by a crash; Err says which.
func (n *Node) Done() <-chan struct{} { return n.done }

// Stopped is closed when the replica begins to end.
func (n *Node) Stopped() <-chan struct{} { return n.stop }

// AppDone is closed when the application will never be given anything more, because it failed, is too far behind, or
// the replica ends: updates that it has not answered will not be answered here.
func (n *Node) AppDone() <-chan struct{} { return n.deliver.Ended() }

// Err is ErrCrashed with what happened if the replica has crashed, and ErrStorage if it stopped because of its log.
func (n *Node) Err() error {
	if log := n.unusable.Load(); log != nil {
		return *log
	}
	what := n.crash.Load()
	if what == nil {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrCrashed, *what)
}
