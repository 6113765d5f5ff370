package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/server/ownclient"
	"github.com/primebft/prime/internal/sys/unixsock"
)

// Control says whether a replica serves the socket in its folder.
type Control int

// What a replica does about that socket.
const (
	ControlIfPossible Control = iota // a folder that can hold no socket is no reason not to start
	ControlAlways
	ControlNever
)

// checkControl finds what would keep the socket from being served, before the folder is marked as used. It changes
// nothing.
func (o *opening) checkControl(cfg config.Config) error {
	if o.Control != ControlAlways {
		return nil
	}
	if err := unixsock.Check(cfg.Dir, control.SocketName); err != nil {
		return fmt.Errorf("control socket: %w", err)
	}
	return nil
}

// serveControl begins to serve the socket in the replica's folder.
func (r *Replica) serveControl() error {
	o := r.opening
	if o.Control == ControlNever {
		return nil
	}
	server, err := control.Serve(r.epoch.Load().cfg.Dir, controlBackend{r}, o.Log)
	if err != nil && o.Control == ControlAlways {
		return err
	}
	if err != nil {
		o.Log.Warn("prime status, submit and watch cannot reach this replica", "error", err)
		return nil
	}
	r.control.Store(server)
	return nil
}

// controlBackend is the replica as its control socket sees it.
type controlBackend struct{ replica *Replica }

// Info implements control.Replica.
func (c controlBackend) Info() control.Info {
	cfg := &c.replica.epoch.Load().cfg
	return control.Info{Replica: cfg.Node.ID, Epoch: cfg.Cluster.Epoch, UpdateBytes: cfg.Cluster.Limits.UpdateBytes}
}

// Submit implements control.Replica.
func (c controlBackend) Submit(ctx context.Context, u control.Update, done func(control.Result, error)) {
	q := ownclient.Request{Payload: u.Payload, Given: true, Number: u.Seq, Note: u.Note, Timed: true}
	q.Source = ctx // of the connection
	c.replica.own.Submit(ctx, q, func(r ownclient.Result, err error) {
		if err != nil {
			done(control.Result{}, c.failure(err, u.Seq != 0))
			return
		}
		c.release(ctx, control.Result(r), done)
	})
}

// release passes a result on, unless the replica withholds it. It does not block.
func (c controlBackend) release(ctx context.Context, r control.Result, done func(control.Result, error)) {
	gate := c.replica.opening.results
	if _, err := gate.check(); err == nil {
		done(r, nil)
		return
	}
	r.Result = bytes.Clone(r.Result)
	go func() { // the socket limits how many requests wait
		if _, err := gate.await(ctx); err != nil {
			text := fmt.Sprintf("executed as %d.%d, but %v", r.Ordinal, r.Index, err)
			done(control.Result{}, &control.Failure{Code: control.Lost, Text: text})
			return
		}
		done(r, nil)
	}()
}

// Watch implements control.Replica.
func (c controlBackend) Watch(ctx context.Context, from uint64, emit func([]app.Record) error) error {
	for {
		batch, err := c.replica.records.Next(ctx, from) // no copy: emit only encodes them
		if err != nil && !errors.Is(err, node.ErrClosed) {
			return c.failure(err, false)
		}
		if err == nil {
			err = emit(batch)
		}
		// The replica may stop while somebody is shown records, or waits for some.
		if errors.Is(err, node.ErrClosed) || control.HasStopped(err) {
			return control.WatchStopped(c.replica.epoch.Load().cfg.Node.ID)
		}
		if err != nil {
			return err
		}
		from = batch[len(batch)-1].Ordinal + 1
	}
}

// Status implements control.Replica.
func (c controlBackend) Status() (any, error) { return c.replica.Status(), nil }

// FirstStart implements control.Starter.
func (c controlBackend) FirstStart() (string, error) { return c.replica.confirmFirstStart() }

// failure makes an error one that the other side of the socket can tell apart. again says that it is of an update that
// may have been submitted before.
func (c controlBackend) failure(err error, again bool) error {
	var gone *delivery.RecordsGone
	f := &control.Failure{Text: err.Error()}
	switch {
	case errors.As(err, &gone):
		f.Code, f.Oldest = control.Gone, gone.Oldest
	case errors.Is(err, ownclient.ErrOutcomeUnknown):
		f.Code = control.Unknown
	case errors.Is(err, node.ErrOverloaded):
		f.Code = control.Overloaded
	case errors.Is(err, node.ErrOversized):
		f.Code = control.Oversized
	case errors.Is(err, ownclient.ErrResultLost):
		f.Code = control.Lost
	case errors.Is(err, ownclient.ErrSessionExpired):
		f.Code = control.Expired
		if !again {
			f.Text += "; submit it again"
		}
	case errors.Is(err, ErrRemoved):
		f.Code = control.Closed
		f.Text = "this replica was removed from the cluster and accepts no more updates: submit to another replica"
	case errors.Is(err, node.ErrClosed):
		f.Code = control.Closed
		self := c.replica.epoch.Load().cfg.Node.ID
		f.Text = fmt.Sprintf("r%d is stopping and accepts no more updates: submit to another replica", self)
	}
	return f
}
