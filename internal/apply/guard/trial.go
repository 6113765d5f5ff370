package guard

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

// maxInitial limits the snapshot of an initial state, which Try keeps in memory.
const maxInitial = 16 << 20

// ErrKeepsState says that the application has not returned to its initial state after a trial.
var ErrKeepsState = errors.New("the application keeps a part of its earlier state: Restore must replace the whole " +
	"state (in a database, Clear must remove it); correct that, and restart the application without its data")

// Trial is a restore by which a new member tries a reconfiguration.
type Trial struct {
	Target
	// Load restores the checkpoint.
	Load func() error
	// Clear empties a database. If it is nil, restoring the initial snapshot has that effect.
	Clear func() error
	// SetVersion precedes each snapshot of the initial state. It may be nil.
	SetVersion func() error
}

// Try performs a trial, and then returns the application to its initial state. Otherwise the first checkpoint of the
// new epoch would be the first to replace a state, and a fault in that would show only after the vote.
//
// undone is false if the application keeps the checkpoint: it has failed, or cannot reproduce its initial snapshot even
// before the trial. After a failure the next trial is compared with the same snapshot, in the same version, so a
// retry hides nothing.
func (g *Guard) Try(t Trial) (undone bool, err error) {
	if !g.Trying() {
		g.initial, g.setVersion = g.captureInitial(t), t.SetVersion
	}
	t.SetVersion = g.setVersion
	if err := t.Load(); err != nil || !g.Trying() {
		return false, err
	}
	equal, known, err := g.reset(t, g.initial)
	if err != nil {
		return false, fmt.Errorf("the application cannot return to its initial state after a Restore: %w", err)
	}
	if known && !equal {
		return false, ErrKeepsState
	}
	g.initial, g.setVersion = nil, nil
	return true, nil
}

// Trying reports whether the application has the state from a failed trial.
func (g *Guard) Trying() bool { return g.initial != nil }

// captureInitial returns the snapshot of the initial state, or nil if the application does not reproduce that.
func (g *Guard) captureInitial(t Trial) []byte {
	defer func() { _ = recover() }() // Load judges the application
	if t.Clear != nil && t.Clear() != nil {
		return nil
	}
	if t.SetVersion != nil && t.SetVersion() != nil {
		return nil
	}
	taken, err := g.Snapshot(t.Snapshot)
	if err != nil {
		return nil
	}
	defer taken.Release()
	initial := initialBuffer{}
	if _, err := taken.WriteTo(&initial); err != nil {
		return nil
	}
	if equal, _, _ := g.reset(t, initial); !equal {
		return nil
	}
	return initial
}

// reset returns the application to its initial state, and compares its snapshot; see reproduces.
func (g *Guard) reset(t Trial, initial []byte) (equal, known bool, err error) {
	if t.Clear != nil {
		err = t.Clear()
	} else {
		err = t.Restore(bytes.NewReader(bytes.Clone(initial))) // its WriteTo would lend the memory
	}
	if err == nil && t.SetVersion != nil {
		err = t.SetVersion()
	}
	if err != nil {
		return false, false, err
	}
	g.Cleared()
	want := new(summary)
	_, _ = want.Write(initial) // it never fails
	equal, known = g.reproduces(t, want)
	return equal, known, nil
}

// initialBuffer is a writer that takes maxInitial bytes.
type initialBuffer []byte

// Write implements io.Writer.
func (s *initialBuffer) Write(b []byte) (int, error) {
	if len(*s)+len(b) > maxInitial {
		return 0, io.ErrShortBuffer
	}
	*s = append(*s, b...)
	return len(b), nil
}
