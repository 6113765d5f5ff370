package driver

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/core/effect"
)

// AppState is the state of a hashApp: a hash chain of all records up to an ordinal.
type AppState struct {
	Ordinal uint64
	Chain   [32]byte
}

// Then returns the state after more records.
func (s AppState) Then(records ...app.Record) AppState {
	for i := range records {
		r := &records[i]
		b := binary.LittleEndian.AppendUint64(append(make([]byte, 0, 256), s.Chain[:]...), r.Ordinal)
		b = append(binary.LittleEndian.AppendUint64(append(b, r.Client[:]...), r.Seq), r.Payload...)
		s = AppState{r.Ordinal, sha256.Sum256(b)}
	}
	return s
}

// ChainOf returns the hash chain in a checkpoint of a hashApp.
func ChainOf(c *Checkpoint) [32]byte { return [32]byte(c.snapshot) }

// HashApp is the simulator's own application. The result of an update depends on all records before it.
type HashApp struct {
	AppState
	Previous AppState // before the last ordinal or restore
}

// Deliver implements app.Application.
func (a *HashApp) Deliver(batch []app.Record) [][]byte {
	results := make([][]byte, len(batch))
	for i := range batch {
		if batch[i].Index == 1 {
			a.Previous = a.AppState
		}
		a.AppState = a.Then(batch[i])
		results[i] = append(results[i], a.Chain[:8]...)
	}
	return results
}

// Snapshot implements app.Snapshotter.
func (a *HashApp) Snapshot() (app.Snapshot, error) {
	chain := a.Chain
	return app.Bytes(binary.LittleEndian.AppendUint64(chain[:], a.Ordinal)), nil
}

// Restore implements app.Snapshotter.
func (a *HashApp) Restore(from io.Reader) error {
	b, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	if len(b) != len(a.Chain)+8 {
		return fmt.Errorf("%d bytes are not a snapshot of this application", len(b))
	}
	a.Previous, a.AppState = a.AppState, AppState{binary.LittleEndian.Uint64(b[len(a.Chain):]), [32]byte(b)}
	return nil
}

// Follows returns an error unless the application has just processed d, with no gap before it.
func (a *HashApp) Follows(d *effect.Delivery) error {
	switch {
	case d.Jump != nil && a.Ordinal != d.Ordinal:
		return fmt.Errorf("resumes after ordinal %d, whose state is not on its disk", d.Ordinal)
	case d.Jump == nil && (a.Ordinal != d.Ordinal || a.Previous.Ordinal+1 != d.Ordinal):
		return fmt.Errorf("executes ordinal %d after ordinal %d", d.Ordinal, a.Previous.Ordinal)
	}
	return nil
}
