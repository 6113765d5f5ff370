package world

import (
	"io"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/driver"
)

// appKind is how an application gets state that it lacks.
type appKind uint8

const (
	withSnapshots appKind = iota // app.Snapshotter
	withTransfers                // app.Transferrer
	withoutState                 // neither
)

// newApp returns the application of a node's next process. The simulator's own give equal results, whatever their kind.
func (w *world) newApp(n *node, id int) app.Application {
	switch {
	case !n.correct():
		return nullApp{}
	case w.options.App != nil:
		return w.options.App(id)
	case n.plan.app == withTransfers:
		return &transferApp{node: n}
	case n.plan.app == withoutState:
		return struct{ app.Application }{&driver.HashApp{}}
	}
	return &driver.HashApp{}
}

// transferApp is a hashApp that gets state at transfer points instead of from snapshots. A real one waits there for its
// peers; this one computes their state from the history.
type transferApp struct {
	state driver.HashApp
	node  *node
	lost  bool
}

// Deliver implements app.Application.
func (a *transferApp) Deliver(batch []app.Record) [][]byte {
	if a.lost {
		a.node.Fail("the application of %s receives ordinal %d between a gap and its transfer point", a.node.ID,
			batch[0].Ordinal)
	}
	return a.state.Deliver(batch)
}

// Gap implements app.Transferrer.
func (a *transferApp) Gap(_, _ app.Position) { a.lost = true }

// Reset implements app.Transferrer.
func (a *transferApp) Reset(uint32) { a.state = driver.HashApp{} }

// TransferPoint implements app.Transferrer.
func (a *transferApp) TransferPoint(at app.Position, requester int) error {
	if !a.lost || requester != int(a.node.ID) {
		return nil
	}
	ordinals, s := a.node.world.history.ordinals[:at.Ordinal], driver.AppState{}
	for i := range ordinals[:at.Ordinal-1] {
		s = s.Then(ordinals[i].records...)
	}
	a.state.AppState, a.lost = s.Then(ordinals[at.Ordinal-1].records[:at.Index]...), false
	return nil
}

// nullApp is the application of a Byzantine replica in a plain run. It accepts any snapshot.
type nullApp struct{}

// Deliver implements app.Application.
func (nullApp) Deliver(batch []app.Record) [][]byte { return make([][]byte, len(batch)) }

// Snapshot implements app.Snapshotter.
func (nullApp) Snapshot() (app.Snapshot, error) { return app.Bytes(nil), nil }

// Restore implements app.Snapshotter.
func (nullApp) Restore(io.Reader) error { return nil }
