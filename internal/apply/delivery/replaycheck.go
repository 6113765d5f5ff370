package delivery

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sync/atomic"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/apply/reply"
)

// A restart may bring another program. A durable replica therefore records a checksum of each ordinal's results before
// it replies, and compares any later execution with it (docs/spec/recovery.md).

// ChangedMessage is the log message for a replay that differs.
const ChangedMessage = "the application has changed, or is not deterministic, so its state is discarded; change " +
	"behavior only with app.Versioned"

// changedResults is the error of a state that has led to other results than an earlier execution.
type changedResults struct {
	ordinal uint64
	least   uint64 // the ordinal of the oldest checkpoint that can replace the state
}

func (c *changedResults) Error() string {
	return fmt.Sprintf("a replay up to ordinal %d returned other results than the first execution", c.ordinal)
}

// replayCheck compares results with a resultLog. Only the application's goroutine uses the fields that are not atomic.
type replayCheck struct {
	results *resultLog
	logged  uint64 // the last ordinal that came from the write-ahead log
	// differed is the ordinal of the last difference, until a replay returns the recorded results there.
	differed atomic.Uint64

	// mark is the ordinal of a difference that a stored state may still contain. It is durable.
	mark uint64
	// repairing says that the replicas' states differ, so that a corrected program may change results on purpose.
	repairing bool
	// rebuilt says that this program has computed the state from a snapshot or from the first record.
	rebuilt bool
	// replayed is the call's last ordinal with updates that an earlier program may have executed, if rebuilt is set.
	replayed uint64
	last     slot // the previous ordinal that the application has executed
	scratch  [4]byte
}

// openReplayCheck returns nil for a replica that keeps no results. overruled says that they are of a wrong state.
func openReplayCheck(e *epoch, overruled bool) (*replayCheck, error) {
	if e.ResultsFile == "" {
		return nil, nil
	}
	results, err := readResultLog(e.ResultsFile, e.Log)
	if err != nil {
		return nil, err
	}
	if overruled {
		results.erase()
	}
	c := &replayCheck{results: results, mark: results.get(markSlot).ordinal}
	c.differed.Store(c.mark)
	return c, nil
}

// compare checks the results of a batch, and records those that are new.
func (c *replayCheck) compare(batch []app.Record, results [][]byte) error {
	defer c.results.flush()
	for len(batch) > 0 {
		count := min(int(batch[0].Total-batch[0].Index)+1, len(batch))
		if err := c.compareOrdinal(batch[:count], results[:count]); err != nil {
			return err
		}
		batch, results = batch[count:], results[count:]
	}
	return nil
}

func (c *replayCheck) compareOrdinal(records []app.Record, results [][]byte) error {
	now, updates, executed := c.summarize(records, results)
	if c.repairing {
		c.setMark(0)
	}
	if c.mark != 0 && (now.ordinal > c.mark || now.ordinal == c.mark && !executed) { // a stored state has the difference
		return &changedResults{c.mark, c.mark}
	}
	if c.mark != 0 && executed && c.discardsMarked(now) {
		c.endDifference()
	}
	c.rebuilt = executed && (c.rebuilt || now.ordinal == 1)
	if !executed || !updates {
		return nil
	}
	index := slotOf(now.ordinal)
	before := c.results.get(index)
	repeated := before.sameOrdinal(now)
	if c.rebuilt && (repeated || now.ordinal <= c.logged) {
		c.replayed = now.ordinal
	}
	switch {
	case repeated && before.sameResults(now):
	case repeated && !c.repairing:
		c.setMark(now.ordinal)
		c.differed.Store(now.ordinal)
		return &changedResults{now.ordinal, now.ordinal}
	case repeated:
		c.results.log.Warn("the repaired application returns other results than before", "ordinal", now.ordinal)
		c.results.set(index, now)
	case !before.after(now): // otherwise a long replay has yet to reach that slot's ordinal
		c.results.set(index, now)
	}
	if now.ordinal == c.mark {
		c.endDifference()
	}
	return nil
}

// discardsMarked reports whether an ordinal up to the mark shows that a reset or a rollback has discarded the marked one.
func (c *replayCheck) discardsMarked(now slot) bool {
	marked := c.results.get(slotOf(c.mark))
	replaces := now.ordinal == c.mark && !now.sameOrdinal(marked)
	return replaces || marked.ordinal == c.mark && now.epoch > marked.epoch
}

// endDifference removes the mark and the health warning.
func (c *replayCheck) endDifference() {
	c.setMark(0)
	c.differed.Store(0)
}

// summarize returns the slot of an ordinal. It covers what clients can learn: not no-ops, and not oversized results,
// which a separate process may cut. executed is false if the application has skipped any of the records.
func (c *replayCheck) summarize(records []app.Record, results [][]byte) (s slot, updates, executed bool) {
	first := &records[0]
	s, executed = slot{ordinal: first.Ordinal, time: first.Time, epoch: first.Epoch}, len(records) == int(first.Total)
	for i, result := range results {
		executed = executed && !isUnknown(result)
		if !records[i].Update() {
			continue
		}
		updates, s.sum = true, c.add(s.sum, uint32(min(len(result), reply.MaxResult+1)))
		if len(result) <= reply.MaxResult {
			s.sum = crc32.Update(s.sum, castagnoli, result)
		}
	}
	switch {
	case executed && s.ordinal == 1:
		s.chain = c.add(1, s.sum)
	case executed && c.last.chain != 0 && s.ordinal == c.last.ordinal+1:
		s.chain = c.add(c.last.chain, s.sum)
	}
	c.last = s
	return s, updates, executed
}

func (c *replayCheck) add(sum, value uint32) uint32 {
	return crc32.Update(sum, castagnoli, binary.LittleEndian.AppendUint32(c.scratch[:0], value))
}

func (c *replayCheck) setMark(ordinal uint64) {
	if ordinal != c.mark {
		c.mark = ordinal
		c.results.setMark(ordinal)
	}
}

// beforeTransferPoint shortens a batch so that an ordinal with a transfer point begins the next one. The results of the
// earlier ordinals are then compared before the application sends its state to a peer.
func beforeTransferPoint(span []entry) []entry {
	for i := 1; i < len(span); i++ {
		if slices.ContainsFunc(span[i].records, app.Record.TransferPoint) {
			return span[:i]
		}
	}
	return span
}

// deliverChecked is deliver for the records whose results clients may get.
func (a *Adapter) deliverChecked(batch []app.Record, version int) ([][]byte, error) {
	transferring := a.kind.state() == recovery.Transferring
	results, err := a.deliver(batch, version)
	if err != nil || a.check == nil || a.interrupted.Load() { // an interrupted call may return anything
		return results, err
	}
	if p, ok := a.kind.(*process); ok && !p.socket.Resumes() { // it may get records that its state already has
		a.check.setMark(0)
		return results, nil
	}
	if transferring && a.kind.state() == recovery.Transferring {
		return results, nil
	} else if transferring { // it has received its peers' state
		a.check.setMark(0)
	}
	err = a.check.compare(batch, results)
	if err != nil {
		return nil, cmp.Or(a.kind.invalidate(), err) // a database has already stored the batch
	}
	return results, nil
}

// replacesDifference reports whether an installation must discard a state whose replay has differed.
func (a *Adapter) replacesDifference(c *jump) bool {
	return c.mode == recovery.Replace && a.check != nil && a.check.mark != 0
}

// installChecked is install in a replica. It fails if the state still contains a difference afterwards.
func (a *Adapter) installChecked(to *jump) error {
	c := a.check
	if c == nil {
		return a.install(to)
	}
	var opened atomic.Bool // a separate process reads the snapshot on another goroutine
	if open := to.open; open != nil && to.content == Snapshot {
		to.open = func() (io.ReadCloser, error) { opened.Store(true); return open() }
	}
	mode := to.mode
	err := a.install(to)
	replaced := opened.Load() || mode == recovery.Present
	if replaced {
		c.rebuilt, c.last = true, slot{}
	}
	transfers := mode == recovery.Replace && a.kind.state() == recovery.Transferring
	unaffected := c.mark == 0 || to.at.Ordinal < c.mark || transfers
	switch {
	case err != nil || unaffected || a.interrupted.Load():
	case replaced:
		c.setMark(0)
	default:
		err = &changedResults{c.mark, c.mark}
	}
	changed, ok := errors.AsType[*changedResults](err)
	if ok && (to.content != Snapshot || mode == recovery.Replace) { // this checkpoint would not help again
		changed.least = max(changed.least, to.at.Ordinal+1)
	}
	return err
}

// NoteLogged says that the ordinals up to one come from the write-ahead log. It precedes their delivery.
func (a *Applier) NoteLogged(ordinal uint64) { a.logged.Store(ordinal) }

// awaitsCheck reports whether the application has yet to execute ordinals of the log. The caller holds the lock.
func (a *Applier) awaitsCheck() bool {
	// A batch that begins in another phase can continue with such ordinals. A plan made during it names no call.
	executes := a.plan.Phase == recovery.Following || a.plan.Call.Kind == recovery.Apply || a.records.backlog.open() > 0
	return executes && a.records.backlog.taken.ordinal < a.logged.Load()
}

// EndComparison ends the comparison of a replay up to an ordinal with the peers: a quorum has confirmed the replica's
// checkpoint there, or the replica has stopped waiting for that.
func (a *Applier) EndComparison(ordinal uint64) {
	a.change(func(f *recovery.Facts) {
		if f.Replayed <= ordinal {
			f.Replayed = 0
		}
	})
}

// ChangedResults returns the text of the health warning about a replay that has differed; empty if none has.
func (a *Applier) ChangedResults() string {
	c := a.adapter.check
	if c == nil || c.differed.Load() == 0 {
		return ""
	}
	return fmt.Sprintf("%v, so the replica has discarded that state: the application has changed, or is not "+
		"deterministic; change behavior only with app.Versioned; see %s",
		&changedResults{ordinal: c.differed.Load()}, changedProcedure)
}

const changedProcedure = "docs/operate/recover-cluster.md#when-a-replay-differs"

// changedRemedy explains why an application whose replay has differed has no state; empty if none has differed.
func (a *Applier) changedRemedy(way app.Way) string {
	c := a.adapter.check
	if c == nil || c.differed.Load() == 0 {
		return ""
	}
	source := "no quorum of replicas has provided a later state yet"
	if way == app.NoWay {
		source = "the application has no snapshots to replace that state"
	}
	stored := ""
	if IsProcess(a.adapter.app) || a.adapter.IsResumer() {
		stored = " (if the new one has stored its state, use an older copy or move that aside)"
	}
	return fmt.Sprintf("%v, and %s; restart this replica with the previous application%s, and change behavior only "+
		"with app.Versioned; see %s", &changedResults{ordinal: c.differed.Load()}, source, stored, changedProcedure)
}
