package sim

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/core/effect"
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
		return struct{ app.Application }{&hashApp{}}
	}
	return &hashApp{}
}

// appState is the state of a hashApp: a hash chain of all records up to an ordinal.
type appState struct {
	ordinal uint64
	chain   [32]byte
}

// then returns the state after more records.
func (s appState) then(records ...app.Record) appState {
	for i := range records {
		r := &records[i]
		b := binary.LittleEndian.AppendUint64(append(make([]byte, 0, 256), s.chain[:]...), r.Ordinal)
		b = append(binary.LittleEndian.AppendUint64(append(b, r.Client[:]...), r.Seq), r.Payload...)
		s = appState{r.Ordinal, sha256.Sum256(b)}
	}
	return s
}

// chainOf returns the hash chain in a checkpoint of a hashApp.
func chainOf(c *stored) [32]byte { return [32]byte(c.snapshot) }

// hashApp is the simulator's own application. The result of an update depends on all records before it.
type hashApp struct {
	appState
	previous appState // before the last ordinal or restore
}

// Deliver implements app.Application.
func (a *hashApp) Deliver(batch []app.Record) [][]byte {
	results := make([][]byte, len(batch))
	for i := range batch {
		if batch[i].Index == 1 {
			a.previous = a.appState
		}
		a.appState = a.then(batch[i])
		results[i] = append(results[i], a.chain[:8]...)
	}
	return results
}

// transferApp is a hashApp that gets state at transfer points instead of from snapshots. A real one waits there for its
// peers; this one computes their state from the history.
type transferApp struct {
	state hashApp
	node  *node
	lost  bool
}

// Deliver implements app.Application.
func (a *transferApp) Deliver(batch []app.Record) [][]byte {
	if a.lost {
		a.node.fail("the application of %s is given ordinal %d between a gap and its transfer point", a.node.id,
			batch[0].Ordinal)
	}
	return a.state.Deliver(batch)
}

// Gap implements app.Transferrer.
func (a *transferApp) Gap(_, _ app.Position) { a.lost = true }

// Reset implements app.Transferrer.
func (a *transferApp) Reset(uint32) { a.state = hashApp{} }

// TransferPoint implements app.Transferrer.
func (a *transferApp) TransferPoint(at app.Position, requester int) error {
	if !a.lost || requester != int(a.node.id) {
		return nil
	}
	ordinals, s := a.node.world.history.ordinals[:at.Ordinal], appState{}
	for i := range ordinals[:at.Ordinal-1] {
		s = s.then(ordinals[i].records...)
	}
	a.state.appState, a.lost = s.then(ordinals[at.Ordinal-1].records[:at.Index]...), false
	return nil
}

// Snapshot implements app.Snapshotter.
func (a *hashApp) Snapshot() (app.Snapshot, error) {
	chain := a.chain
	return app.Bytes(binary.LittleEndian.AppendUint64(chain[:], a.ordinal)), nil
}

// Restore implements app.Snapshotter.
func (a *hashApp) Restore(from io.Reader) error {
	b, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	if len(b) != len(a.chain)+8 {
		return fmt.Errorf("%d bytes are not a snapshot of this application", len(b))
	}
	a.previous, a.appState = a.appState, appState{binary.LittleEndian.Uint64(b[len(a.chain):]), [32]byte(b)}
	return nil
}

// follows returns an error unless the application has just processed d, with no gap before it.
func (a *hashApp) follows(d *effect.Delivery) error {
	switch {
	case d.Jump != nil && a.ordinal != d.Ordinal:
		return fmt.Errorf("resumes after ordinal %d, whose state is not on its disk", d.Ordinal)
	case d.Jump == nil && (a.ordinal != d.Ordinal || a.previous.ordinal+1 != d.Ordinal):
		return fmt.Errorf("executes ordinal %d after ordinal %d", d.Ordinal, a.previous.ordinal)
	}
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
