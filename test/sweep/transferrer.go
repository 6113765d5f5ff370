package sweep

import (
	"errors"
	"slices"
	"time"

	"github.com/primebft/prime/app"
)

// transferTimeout is how long a transferrer waits for the states of its peers.
const transferTimeout = 3 * time.Second

// transferrer is an app.Resumer that stores its state only when the contract demands it. Process.Shared is its channel
// to the other applications.
type transferrer struct {
	process *Process
	epoch   uint32
	last    app.Position
}

// transferred is the state of a transferrer, on its disk or on the way to a peer.
type transferred struct {
	entries []entry
	epoch   uint32
	last    app.Position
}

// transferKey identifies a state that was sent.
type transferKey struct {
	from int
	at   app.Position
}

func openTransferrer(p *Process) (app.Application, error) {
	stored, _ := p.Disk.Load("transferrer")
	state, _ := stored.(transferred)
	t := &transferrer{process: p}
	t.load(state)
	flush := func() { p.Disk.Store("transferrer", t.state()) }
	p.machine.flush.Store(&flush)
	return t, nil
}

// openVolatileTransferrer returns an app.Transferrer that is not an app.Resumer.
func openVolatileTransferrer(p *Process) (app.Application, error) {
	return struct{ app.Transferrer }{&transferrer{process: p}}, nil
}

func (t *transferrer) load(state transferred) {
	t.process.Ledger.set(state.entries, false)
	t.epoch, t.last = state.epoch, state.last
}

func (t *transferrer) state() transferred {
	return transferred{t.process.Ledger.get(), t.epoch, t.last}
}

func (t *transferrer) Reset(uint32) {
	t.process.pass(callOpen)
	t.load(transferred{})
}

func (t *transferrer) Gap(after, _ app.Position) {
	if after == (app.Position{}) && !isClosed(t.process.killed) {
		t.load(transferred{})
		t.process.Disk.Delete("transferrer")
	}
}

func (t *transferrer) LastRecord() (uint32, app.Position, error) {
	t.process.pass(callOpen)
	err := t.process.Commit("flush")
	if err == nil {
		t.process.Disk.Store("transferrer", t.state())
	}
	return t.epoch, t.last, err
}

func (t *transferrer) Deliver(batch []app.Record) [][]byte {
	t.epoch, t.last = batch[0].Epoch, batch[len(batch)-1].Position()
	return t.process.Ledger.Deliver(batch)
}

func (t *transferrer) TransferPoint(at app.Position, requester int) error {
	p := t.process
	if requester != p.ID && !isClosed(p.killed) {
		p.Shared.Store(transferKey{p.ID, at}, t.state())
	}
	if requester == p.ID {
		p.pass(callInstall)
		if p.machine.gate.isolates() {
			return errors.New("no application is reachable")
		}
	}
	for deadline := time.After(transferTimeout); t.last != at; t.receive(at) {
		select {
		case <-time.After(50 * time.Millisecond):
		case <-p.killed:
			return errKilled
		case <-deadline:
			return errors.New("fewer than f+1 applications have sent their state")
		}
	}
	return nil
}

// receive installs the state of a transfer point once two peers have sent it.
func (t *transferrer) receive(at app.Position) {
	var copies []transferred
	for key, state := range t.process.Shared.Range {
		if k, ok := key.(transferKey); ok && k.at == at {
			copies = append(copies, state.(transferred))
		}
	}
	if len(copies) < 2 {
		return
	}
	if !slices.Equal(copies[0].entries, copies[1].entries) || copies[0].last != at {
		t.process.Fatalf("the applications have sent different states for %v", at)
	}
	t.load(copies[0])
}
