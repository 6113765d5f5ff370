package sweep

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/primebft/prime/app"
)

// entry is an executed update.
type entry struct {
	Update, Ordinal uint64
	Index           uint32
}

// Ledger is a state machine that lists the updates that it has executed. It fails the scenario as soon as it executes
// a record twice, or differs from any other ledger. It is an app.Snapshotter, and is safe for concurrent use.
type Ledger struct {
	process *Process
	history *history
	padding int // bytes that each entry adds to a snapshot

	mu      sync.Mutex
	entries []entry
	flawed  bool // by the bug of the operation repair
}

// Execute executes one update, and returns its result.
func (l *Ledger) Execute(r app.Record) []byte {
	l.process.passAt(callApply, r.Ordinal)
	l.process.machine.cluster.deliveries.add(l.process.machine, &r)
	l.mu.Lock()
	defer l.mu.Unlock()
	e := entry{Update: sized(len(r.Payload), len(r.Payload)), Ordinal: r.Ordinal, Index: r.Index}
	if len(r.Payload) >= 8 { // a shorter payload cannot hold its number
		e.Update = binary.BigEndian.Uint64(r.Payload)
	}
	if !bytes.Equal(r.Payload, payload(e.Update)) {
		l.process.Fatalf("record %v has a payload that no client submitted: %.32x", r.Position(), r.Payload)
	}
	if err := l.history.execute(r.Epoch, len(l.entries), e); err != nil {
		l.process.Fatalf("%v", err)
	}
	l.entries = append(l.entries, e)
	l.flawed = l.flawed || e.Update != 0 && e.Update == l.process.machine.flawedUpdate.Load()
	result := e.result()
	l.process.machine.cluster.outcomes.Execute(r, result)
	return result
}

// Deliver implements app.Application.
func (l *Ledger) Deliver(batch []app.Record) [][]byte {
	l.process.checkBatch(batch)
	return app.Func(l.Execute).Deliver(batch)
}

// Bytes returns the state in the form that Restore reads.
func (l *Ledger) Bytes() []byte {
	if l.isFlawed() {
		return append(l.encode(l.get()), flaw...)
	}
	return l.encode(l.get())
}

// flaw ends the snapshot of a flawed ledger.
const flaw = "flawed"

func (l *Ledger) isFlawed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.flawed
}

func (l *Ledger) encode(entries []entry) []byte {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(entries)*(entryBytes+l.padding)), uint32(len(entries)))
	for _, e := range entries {
		b = append(append(b, e.encode()...), bytes.Repeat([]byte{byte(e.Update)}, l.padding)...)
	}
	return b
}

// Snapshot implements app.Snapshotter.
func (l *Ledger) Snapshot() (app.Snapshot, error) {
	l.process.pass(callSnapshot)
	if o := l.process.machine.obstacle.Load(); o != nil && o.snapshot != nil {
		return o.snapshot()
	}
	return app.Bytes(l.Bytes()), nil
}

// Restore implements app.Snapshotter.
func (l *Ledger) Restore(from io.Reader) error {
	l.process.pass(callInstall)
	b, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	b, flawed := bytes.CutSuffix(b, []byte(flaw))
	for _, entries := range l.history.branches() {
		if len(b) >= 4 {
			entries = entries[:min(len(entries), int(binary.BigEndian.Uint32(b)))]
		}
		if bytes.Equal(b, l.encode(entries)) {
			l.set(entries, flawed)
			return nil
		}
	}
	l.process.Fatalf("Restore received %d bytes that no application has written", len(b))
	return nil
}

// Clear returns the ledger to its initial state.
func (l *Ledger) Clear() { l.set(nil, false) }

func (l *Ledger) get() []entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clip(l.entries)
}

// lastOrdinal returns the ordinal of the last update; 0 if there is none.
func (l *Ledger) lastOrdinal() uint64 {
	if entries := l.get(); len(entries) > 0 {
		return entries[len(entries)-1].Ordinal
	}
	return 0
}

func (l *Ledger) set(entries []entry, flawed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries, l.flawed = slices.Clip(entries), flawed
}

// Updates with these numbers are special. All others are submitted once.
const (
	repeatedUpdate  = 1 << 40
	oversizedUpdate = 1 << 41 // exceeds firstUpdateBytes
	sizedUpdate     = 1 << 63 // and all above; see sized
)

// payload returns the content of an update.
func payload(update uint64) []byte {
	size, _ := sizesOf(update)
	return repeatTo(size, binary.BigEndian.AppendUint64(nil, update))
}

func (e entry) result() []byte {
	_, size := sizesOf(e.Update)
	return repeatTo(size, e.encode())
}

func repeatTo(size int, pattern []byte) []byte {
	return bytes.Repeat(pattern, size/len(pattern)+1)[:size]
}

// entryBytes is the size of an encoded entry.
const entryBytes = 20

func (e entry) encode() []byte {
	b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, e.Update), e.Ordinal)
	return binary.BigEndian.AppendUint32(b, e.Index)
}

// history is the one order of updates. The first application that executes an update fixes its place, so an update
// cannot be lost or moved afterwards, even if it was not acknowledged yet.
type history struct {
	mu      sync.Mutex
	entries []entry
	forks   []fork
}

// fork is a forced reconfiguration.
type fork struct {
	epoch   uint32  // that it begins
	after   uint64  // the last ordinal that it keeps
	entries []entry // the history before it; nil if it has discarded no update
}

// discard removes the updates after an ordinal, and returns them.
func (h *history) discard(epoch uint32, after uint64) []entry {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.entries, func(e entry) bool { return e.Ordinal > after })
	if i < 0 {
		h.forks = append(h.forks, fork{epoch, after, nil})
		return nil
	}
	before := h.entries
	h.forks, h.entries = append(h.forks, fork{epoch, after, before}), before[:i:i]
	return before[i:]
}

// discards reports whether a fork has discarded an ordinal that was executed in an epoch.
func (h *history) discards(epoch uint32, ordinal uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.ContainsFunc(h.forks, func(f fork) bool { return epoch < f.epoch && ordinal > f.after })
}

// branches returns the history, followed by each earlier one from which a fork has discarded updates.
func (h *history) branches() [][]entry {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := [][]entry{slices.Clip(h.entries)}
	for _, f := range h.forks {
		if f.entries != nil {
			all = append(all, f.entries)
		}
	}
	return all
}

// execute checks an update that an application executes after count others.
func (h *history) execute(epoch uint32, count int, e entry) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	discards := func(f fork) bool { return epoch < f.epoch && e.Ordinal > f.after }
	switch at := slices.Index(h.entries, e); {
	case slices.ContainsFunc(h.forks, discards): // a survivor that has not learned of the fork replays its log
	case at >= 0 && at < count:
		return fmt.Errorf("an update was executed twice: %+v and %+v", h.entries[at], e)
	case count > len(h.entries):
		return fmt.Errorf("%+v was executed on a state that the cluster has discarded", e)
	case count < len(h.entries) && h.entries[count] != e:
		return fmt.Errorf("an update was lost or moved: %+v was executed in place of %+v", e, h.entries[count])
	case count == len(h.entries):
		h.entries = append(h.entries, e)
	}
	return nil
}

func (h *history) executed() []entry {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Clip(h.entries)
}
