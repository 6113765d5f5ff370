package reader

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/iolock"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Position is a place in the stream that f+1 replicas have certified.
type Position struct {
	Epoch   uint32
	Ordinal uint64
	Digest  [32]byte
	Time    time.Time // when the follower got there, or the ordinal's agreed timestamp if that is later
}

// positionRecord is the content of the position file, in little-endian order. Its CRC-32 follows.
type positionRecord struct {
	Format    uint8
	Discarded bool // the cluster's history is known not to contain the position
	Cluster   [32]byte
	Epoch     uint32
	Ordinal   uint64
	Digest    [32]byte
	Time      int64 // Unix nanoseconds
}

const positionFormat = 1

var errPositionDamaged = errors.New("its size, checksum or format is wrong")

func (r positionRecord) encode() []byte {
	data, _ := binary.Append(nil, binary.LittleEndian, r) // all fields have a fixed size
	return binary.LittleEndian.AppendUint32(data, crc32.ChecksumIEEE(data))
}

func readPosition(path string) (r positionRecord, err error) {
	size := binary.Size(r)
	data, err := fsutil.ReadUpTo(path, int64(size+crc32.Size))
	if err != nil {
		return r, err
	}
	if len(data) != size+crc32.Size || binary.LittleEndian.Uint32(data[size:]) != crc32.ChecksumIEEE(data[:size]) ||
		data[0] != positionFormat {
		return r, errPositionDamaged
	}
	_, err = binary.Decode(data, binary.LittleEndian, &r)
	return r, err
}

// positionStage says what a positionFile does with new positions.
type positionStage uint8

const (
	positionUnchecked positionStage = iota // the replicas have yet to confirm the saved one
	positionHeld                           // the saved one was discarded, and stays until it is released
	positionCurrent                        // each higher one replaces it
)

// positionFile has the last position that a follower has given to its application, so that the next run can detect a
// rollback of the cluster. It is overwritten in place, and synced only for a rollback: an older position is still true,
// and a torn one fails its checksum.
type positionFile struct {
	path    string
	log     *slog.Logger
	initial positionRecord // as the previous run left it; its ordinal is 0 if there is none

	mu      iolock.Mutex
	stage   positionStage
	saved   positionRecord
	latest  positionRecord // of this run
	out     vfs.File       // nil until the first write, and after a failure
	failing bool
	closed  bool
}

// openPosition reads the position file. A damaged one, or one of another cluster, counts as absent. The position of the
// application's database, which is o.expected, is used if it is later: the file is not synced.
func openPosition(path string, o *FollowerOptions) (*positionFile, error) {
	r, err := readPosition(path)
	if hostFault(err) {
		return nil, fmt.Errorf("cannot read the follower's saved position: %w; correct that, or remove the file", err)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.Log.Warn("ignoring the follower's saved position, so a rollback of the cluster since the last run goes "+
			"unnoticed", "file", path, "why", err)
		_ = vfs.RemoveAll(path) // a failure shows at the next write
	}
	none := positionRecord{Format: positionFormat, Cluster: o.Cluster.ID}
	if err != nil || r.Cluster != o.Cluster.ID {
		r = none
	}
	p := &positionFile{path: path, log: o.Log, initial: r, saved: r, latest: none}
	if !r.Discarded && o.expected.Ordinal > r.Ordinal {
		p.initial.set(o.expected)
		p.saved = p.initial
	}
	return p, nil
}

func (r *positionRecord) set(at Position) {
	r.Epoch, r.Ordinal, r.Digest, r.Time = at.Epoch, at.Ordinal, at.Digest, at.Time.UnixNano()
}

// settle acts on the first verdict on the saved position.
func (p *positionFile) settle(verdict follower.History) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stage != positionUnchecked || verdict == follower.HistoryPending {
		return
	}
	p.stage = positionCurrent
	if verdict != follower.HistoryDiscarded && !p.initial.Discarded {
		return
	}
	p.log.Warn("the cluster has rolled back updates that this follower applied in an earlier run; continuing with the "+
		"cluster's history", "epoch", p.initial.Epoch, "ordinal", p.initial.Ordinal)
	p.stage = positionHeld
	p.writeDiscarded() // the replicas may be unable to tell at the next start
}

// advance notes a position before the application gets its records.
func (p *positionFile) advance(at Position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.latest.set(at)
	if p.stage == positionCurrent && !p.saved.Discarded && at.Ordinal > p.saved.Ordinal {
		p.write(p.latest)
	}
}

// release replaces a position that is held.
func (p *positionFile) release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stage == positionHeld {
		p.stage = positionCurrent
		p.write(p.latest)
	}
}

// discard records that the running follower has seen a rollback.
func (p *positionFile) discard() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writeDiscarded()
}

func (p *positionFile) writeDiscarded() {
	r := p.saved
	r.Discarded = r.Ordinal != 0
	p.write(r)
	if p.out != nil && !p.closed { // a rebuilt database would hide the rollback from the next start
		_ = p.out.Sync() // the file is then no worse than an unsynced one
	}
}

// write replaces the record. The caller holds the lock.
func (p *positionFile) write(r positionRecord) {
	if p.closed {
		return
	}
	p.saved = r
	var err error
	if p.out == nil {
		p.out, err = vfs.OpenWith(p.path, os.O_WRONLY|os.O_CREATE, 0o600)
	}
	if err != nil {
		p.out = nil
	} else {
		_, err = p.out.WriteAt(r.encode(), 0)
	}
	if err != nil && !p.failing {
		p.log.Warn("cannot save the follower's position; it continues, but its next start may not notice a rollback "+
			"of the cluster", "error", err)
	}
	p.failing = err != nil
}

func (p *positionFile) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	if p.out != nil {
		_ = p.out.Close() // an older position is still true
	}
}

// history returns the verdict on the position that the previous run saved.
func (s *Session) history() follower.History {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state.History()
}

// settledPosition returns the position file after it has had the verdict, if there is one yet. It is nil without a data
// directory. The caller does not hold the session's lock.
func (f *Follower) settledPosition() *positionFile {
	if f.dir == nil || f.dir.position == nil {
		return nil
	}
	f.dir.position.settle(f.history())
	return f.dir.position
}

// savePosition saves a position before the application gets there, and so before any read can show its effect.
func (f *Follower) savePosition(epoch uint32, ordinal uint64, sum [32]byte, ordered int64) {
	if p := f.settledPosition(); p != nil {
		p.advance(Position{epoch, ordinal, sum, time.Unix(0, max(ordered, time.Now().UnixNano()))})
	}
}

// saveVerdict leaves what this run has learned of rollbacks to the next one.
func (f *Follower) saveVerdict() {
	p := f.settledPosition()
	if progress := f.Status().Progress; p != nil && (progress.RolledBack || progress.Diverged) {
		p.discard()
	}
}

// Rollback returns the position of the previous run if the cluster has discarded it, and otherwise nil. The answer is
// final once a barrier has passed.
func (f *Follower) Rollback() *Position {
	if f.dir == nil || f.dir.position == nil {
		return nil
	}
	r := f.dir.position.initial
	if !r.Discarded && f.history() != follower.HistoryDiscarded {
		return nil
	}
	return &Position{r.Epoch, r.Ordinal, r.Digest, time.Unix(0, r.Time)}
}

// mayHoldDiscarded reports whether the application's state, which is of an epoch, may have updates that the cluster has
// discarded: in a forced reconfiguration, or in a rollback before this run.
func (f *Follower) mayHoldDiscarded(epoch uint32) bool {
	rolledBack := f.Rollback() != nil || f.history() == follower.HistoryDiscarded // the latter without a data directory
	return rolledBack && !f.confirmed.Load() || f.forcedSince(epoch)
}

// AcknowledgeRollback lets the follower replace the position of Rollback.
func (f *Follower) AcknowledgeRollback() {
	if p := f.settledPosition(); p != nil {
		p.release()
	}
}
