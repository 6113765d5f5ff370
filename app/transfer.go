package app

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

// Way is the method by which an application obtains state that its replica has missed. It follows from the interfaces
// that the application implements, and must be the same on all replicas.
type Way int

// The state transfer methods. With NoWay, an application that misses records receives no more, but its replica
// continues to vote.
const (
	NoWay      Way = iota // neither interface
	EnginesWay            // Snapshotter: replicas transfer the state
	OwnWay                // Transferrer: the applications transfer it
)

// String returns "none", "engine" or "own".
func (w Way) String() string {
	if names := [...]string{"none", "engine", "own"}; w >= 0 && int(w) < len(names) {
		return names[w]
	}
	return "unknown"
}

// WayOf returns the state transfer method of a. Snapshotter takes precedence over Transferrer. An application can
// override the result with a method Way() Way.
func WayOf(a Application) Way {
	if w, ok := a.(interface{ Way() Way }); ok {
		return w.Way()
	}
	switch a.(type) {
	case Snapshotter:
		return EnginesWay
	case Transferrer:
		return OwnWay
	}
	return NoWay
}

// Snapshotter is an Application whose state Prime stores and transfers. All replicas call Snapshot at the same
// ordinals. The snapshot is stored on disk, and its digest becomes part of a checkpoint that a quorum signs. A replica
// that is too far behind fetches and verifies such a snapshot, and passes it to Restore. A durable replica restores one
// of its own snapshots when it restarts.
//
// Snapshots must be deterministic: the same records must yield the same bytes on every replica. Do not write maps in
// iteration order, local times or addresses. Do not compress them: the output of compress/gzip changes between releases
// of Go. See docs/operate/recover-cluster.md#when-application-states-differ for the effect of differing snapshots.
//
// To add snapshots to the application of an existing cluster, implement [LateSnapshotter].
//
// A snapshot that is still being written when the next checkpoint is due is aborted.
type Snapshotter interface {
	Application
	// Snapshot captures the state after the last Deliver, or the initial state before the first. It is called by the
	// goroutine that calls Deliver, so it should be fast: copy a small state, use copy-on-write for a large one, and
	// serialize in WriteTo. An error other than ErrNoSnapshot marks the application as failed, except in the trial
	// before a reconfiguration, where any error refuses the change. A snapshot that is returned with an error is neither
	// written nor released. For an empty state, return Bytes(nil), not nil.
	Snapshot() (Snapshot, error)
	// Restore replaces the whole state with a snapshot that a correct replica wrote. It must read until io.EOF. It is
	// called by the goroutine that calls Deliver, and the next record is the first after the snapshot. An error marks
	// the application as failed.
	Restore(from io.Reader) error
}

// Snapshot is a consistent view of the state, which another goroutine writes while delivery continues.
type Snapshot interface {
	// WriteTo is called at most once, and must write and flush deterministic bytes before it returns. It should return
	// the writer's errors; the snapshot is then discarded.
	io.WriterTo
	// Release is called exactly once when the snapshot is no longer needed, after WriteTo or instead of it.
	Release()
}

// Transferrer is an Application that transfers its state between replicas over its own channels. When its replica has
// missed records, or after Replica.RequestTransfer, the replica requests a transfer point: a record that has the same
// position on every replica. The other applications send their state at that position to the requester, which accepts
// f+1 equal copies. Its delivery then resumes with the next record.
//
// The channel must be authenticated. Label each copy with its position, and keep copies that arrive before the call of
// TransferPoint. Each replica gets at most one transfer point in ten seconds, or in limits.checkpoint_interval if that
// is longer. An application that stores its state should also be a [Resumer].
//
// All methods are called by the goroutine that calls Deliver. The transfer point is also delivered, as the last record
// of a batch.
type Transferrer interface {
	Application
	// Gap reports that the records between after and next will never be delivered. The replica requests a transfer
	// point, and delivers nothing until it has called TransferPoint for itself.
	Gap(after, next Position)
	// TransferPoint reports that all records up to and including at were delivered, and that the application of replica
	// requester needs the current state. On other replicas, an error marks the application as failed.
	//
	// On the requester, it must block until the application has the state at that position; delivery then resumes after
	// at. An error means that the state is unavailable, for example after a timeout, and the replica requests another
	// transfer point. A later transfer point supersedes an earlier one.
	TransferPoint(at Position, requester int) error
	// Reset reports the epoch whose stream the replica starts to deliver. Discard the state of any other epoch. Reset
	// is the first call, and is followed by record 1.1 or by Gap. A reused application first gets Reset(0).
	Reset(epoch uint32)
}

// Resumer is a Transferrer that stores its state, and continues with it after a restart. A cluster of Resumers survives
// a restart of any number of replicas. With other Transferrers, f+1 applications must stay up at all times.
//
// If LastRecord reports a position at the start, Reset is not called, and delivery continues after that position. Gap
// is called if those records are unavailable. Its first argument is zero if the stored state must not be used again:
// the replica has lost its own state, or a forced reconfiguration may have discarded the position. Report zeros from
// LastRecord then, but keep the data until a transfer has replaced it.
//
// A position does not identify its cluster. A durable replica of a new cluster stops if its embedded application has a
// position before its first record; if it first starts after a reconfiguration, a transfer replaces the state.
// To detect other mix-ups, store the cluster's ID, and check it before prime.Open or pass it in
// remote.Options.Cluster. A follower cannot run a Resumer.
//
// A request for a transfer survives a restart. In a TransferPoint for its own replica, the application must therefore
// return nil at once if its state is already at that position, unless it has found the state corrupt.
//
// If replicas log "no state transfer can finish", stop all that do, and only then copy the newest stored state to each.
// It must be at or after their last checkpoint; if none is, create a new cluster. If the application always waits for
// f+1 copies, start the replicas together, within its timeout, and repeat that after a failure.
type Resumer interface {
	Transferrer
	// LastRecord makes the state durable, and returns the epoch and position of the last record that it contains, or
	// zeros if there is none. No-ops and transfer points count. Store both values atomically with the state, and
	// transfer them with it. An epoch of 0 disables the detection of resets and forced reconfigurations.
	//
	// It is the first call, and is repeated before the replica can discard delivered records. An error stops the
	// replica.
	LastRecord() (epoch uint32, at Position, err error)
}

// ErrNoSnapshot may be returned by Snapshot if the state is temporarily unavailable. The replica skips that checkpoint.
var ErrNoSnapshot = errors.New("no snapshot available now")

// Position identifies a record by its ordinal and index, both counted from 1. The zero Position precedes all records.
// An Index of 0 follows all records of the previous ordinal.
type Position struct {
	Ordinal uint64
	Index   uint32
}

// Less reports whether p is before q.
func (p Position) Less(q Position) bool {
	return p.Ordinal < q.Ordinal || p.Ordinal == q.Ordinal && p.Index < q.Index
}

// String formats the position as ordinal.index.
func (p Position) String() string { return fmt.Sprintf("%d.%d", p.Ordinal, p.Index) }

// Bytes returns a Snapshot of a state that is already serialized. It copies the bytes, so it suits small states.
func Bytes(state []byte) Snapshot { return written{bytes.Clone(state)} }

type written struct{ state []byte }

func (w written) WriteTo(to io.Writer) (int64, error) { return io.Copy(to, bytes.NewReader(w.state)) }

func (written) Release() {}
