package node

import (
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/admission"
)

var errTooLate = fmt.Errorf("%w: the update has waited for admission until its deadline was too near; reduce the "+
	"load, or allow more time", ErrOverloaded)

// Admission returns the queue through which all entry points call SubmitBatch.
func (n *Node) Admission() *admission.Queue { return n.pipeline.queue }

// Keeps is gateway.Config.Keeps. It chooses the first connected replica, beginning at the client's default home.
func (n *Node) Keeps(client wire.ClientID) bool {
	linked, count := group.Set(n.intake.linked.Load()), len(n.cfg.Cluster.Replicas)
	for i := int(client[0]); ; i++ {
		if id := group.FromIndex(i % count); id == n.self || linked.Has(id) {
			return id == n.self
		}
	}
}

// Call is the caller of an update under the replica's own key.
type Call interface {
	// Ended reports whether the caller has its outcome, or has given up. It must not block.
	Ended() bool
	// Fail reports that the update was not accepted.
	Fail(error)
}

// Local is an update under the replica's own key.
type Local struct {
	wire.Update
	Call     Call
	Source   any       // see admission.Entry
	Deadline time.Time // likewise
	Internal bool      // the cluster needs the update, so it does not wait for the window
}

// Enqueue submits an update as soon as it is admitted, and never blocks. It returns the errors of Submit; later ones go
// to u.Call, except ErrClosed: the owner resubmits or ends all open calls when the node stops.
func (n *Node) Enqueue(u Local) error {
	var err error
	batch, queue := wire.Batch{u.Update}, n.Admission()
	submit := func(batch wire.Batch) admission.Verdict {
		err = n.SubmitBatch(batch)
		return verdictOf(err)
	}
	if queue.TrySubmit(batch, submit) != admission.Later || err != nil {
		return err
	}
	a := n.deliver.Standing()
	if err := n.checkBatch(batch, &a); err != nil {
		return err
	}
	caller := localCaller{n.SubmitBatch, u.Call}
	e := &admission.Entry{Batch: batch, Caller: caller, Source: u.Source, Deadline: u.Deadline}
	if u.Internal && queue.Expedite(e, uint64(n.cfg.Cluster.Limits.SessionWindow)) || !u.Internal && queue.Push(e) {
		return nil
	}
	return ErrClosed
}

func verdictOf(err error) admission.Verdict {
	switch {
	case err == nil:
		return admission.Accepted
	case errors.Is(err, ErrOverloaded):
		return admission.Later
	}
	return admission.Rejected
}

// localCaller implements admission.Caller for a Local.
type localCaller struct {
	submit func(wire.Batch) error
	call   Call
}

func isLocal(e *admission.Entry) bool {
	_, is := e.Caller.(localCaller)
	return is
}

func (c localCaller) Waits(time.Duration) bool { return !c.call.Ended() }

// Check passes an update whose caller has only just given up, as if it had not waited at all.
func (c localCaller) Check(wire.Batch) bool { return true }

func (c localCaller) Submit(batch wire.Batch) admission.Verdict {
	err := c.submit(batch)
	if verdictOf(err) == admission.Rejected && (!errors.Is(err, ErrClosed) || errors.Is(err, ErrRemoved)) {
		go c.call.Fail(err) // the program may submit again from there, and wait
	}
	return verdictOf(err)
}

func (c localCaller) Refuse(_ wire.Batch, why admission.Reason) {
	if why == admission.TooLate && !c.call.Ended() {
		go c.call.Fail(errTooLate)
	}
}
