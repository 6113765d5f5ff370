package delivery

import (
	"io"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/core/effect"
)

// After Restore, an application must write the snapshot that it has read (package guard). This file decides when that
// cannot be expected of a correct application.

// Origin is the checkpoint with which operators have begun an epoch. It is zero for any other epoch.
type Origin struct {
	Ordinal uint64
	Backup  bool // otherwise it is a survivor's
}

// mayBeFaulty reports whether the checkpoint may come from a faulty build, whose snapshots the corrected one restores
// but does not write (docs/operate/recover-cluster.md). Followers take no part in a repair.
func (a *Adapter) mayBeFaulty(c *jump) bool {
	if a.inFollower() {
		return false
	}
	if c.at.Ordinal == a.o.Origin.Ordinal {
		return !a.o.Origin.Backup
	}
	return c.doubted
}

// prepareComparison sets the version that wrote a restored checkpoint, and reports whether the application must now
// reproduce it. The first checkpoint of an epoch may come from a version that the build has dropped, or from a higher
// one: releases up to 1.8.0 could lower the version.
func (a *Adapter) prepareComparison(c *jump) bool {
	return a.mustReproduce(c) && a.setVersion(a.o.Version, c.at.Ordinal+1) == nil
}

// mustReproduce is prepareComparison without a call of Version.
func (a *Adapter) mustReproduce(c *jump) bool {
	version := a.o.Version
	v, versioned := a.app.(app.Versioned)
	oneFormat := version == 0 && (!versioned || v.NewestVersion() == 0)
	return (oneFormat || a.hasRunningVersion(c)) && !a.mayBeFaulty(c) && a.checkVersion(version) == nil
}

// hasRunningVersion reports whether a checkpoint is known to follow a record of the running application version.
func (a *Adapter) hasRunningVersion(c *jump) bool {
	return c.begins == 0 && c.at.Ordinal > max(a.o.switched, a.o.Origin.Ordinal)
}

// IsInside reports whether a checkpoint's head shows that no ordinary reconfiguration follows it.
func IsInside(head []byte) bool {
	state, err := effect.ParseState(head[min(StreamHead, len(head)):], 0)
	return err == nil && state.Begins == 0
}

// markedSnapshot is the reader of a checkpoint for a separate process.
type markedSnapshot struct {
	io.ReadCloser
	faulty      bool
	unverified  bool // the state may be older than the replica's directory
	forcedSince func(epoch uint32) bool
	trial       bool
}

// Trial reports whether the snapshot gets appsocket.MarkTrial.
func (m markedSnapshot) Trial() bool { return m.trial }

// Marks is the method that the application socket looks for. epoch is that of the state that the snapshot replaces.
func (m markedSnapshot) Marks(epoch uint32) (faulty, forced bool) {
	return m.faulty, epoch != 0 && (m.unverified || m.forcedSince != nil && m.forcedSince(epoch))
}

// openMarked returns the function that opens a checkpoint for a separate process.
func (p *process) openMarked(c *jump) func() (io.ReadCloser, error) {
	if c.open == nil {
		return nil
	}
	open, faulty, unverified, forcedSince := c.open, p.mayBeFaulty(c), p.newDir && !p.served.Load(), p.o.ForcedSince
	return func() (io.ReadCloser, error) {
		from, err := open()
		return markedSnapshot{from, faulty, unverified, forcedSince, c.trial}, err
	}
}
