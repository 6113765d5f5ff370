package database

import (
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/primebft/prime/app"
)

// positionOnly is a database without a state.
type positionOnly struct{ position []byte }

func (p *positionOnly) Position() ([]byte, error)       { return p.position, nil }
func (p *positionOnly) Snapshot() (app.Snapshot, error) { return app.Bytes(nil), nil }
func (p *positionOnly) Clear() error                    { return nil }

func (p *positionOnly) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	p.position = position
	return make([][]byte, len(batch)), nil
}

func (p *positionOnly) Restore(from io.Reader) error {
	_, err := io.ReadAll(from)
	return err
}

// After an interrupted Restore, the state is gone: neither records nor a checkpoint at the old position may resume it.
func TestInterruptedRestoreIsNotResumed(t *testing.T) {
	stored := Point{At: app.Position{Ordinal: 4, Index: 1}, Epoch: 1, Sum: [32]byte{4}}
	s, restores := New(&positionOnly{encode([32]byte{1}, stored)}), 0
	if err := s.Open([32]byte{1}, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	from := func(r io.Reader) func(func(io.Reader) error) error {
		return func(load func(io.Reader) error) error { restores++; return load(r) }
	}
	later := Point{At: app.Position{Ordinal: 8, Index: 1}, Epoch: 1}
	if err := s.Install(later, from(iotest.ErrReader(io.ErrClosedPipe))); !errors.Is(err, io.ErrClosedPipe) {
		t.Fatalf("the interrupted Restore returned %v", err)
	}
	if _, err := s.Skip([]app.Record{{Epoch: 1, Ordinal: 5, Index: 1}}); err != errIncomplete {
		t.Errorf("a later record returned %v", err)
	}
	if err := s.Install(stored, from(iotest.ErrReader(io.EOF))); restores != 2 || err != nil || s.Ahead() {
		t.Errorf("at the old position: %d restores, ahead %v, %v", restores, s.Ahead(), err)
	}
}

func TestOnlyAUsedDatabaseIsClearedWithAWarning(t *testing.T) {
	used := encode([32]byte{1}, Point{At: app.Position{Ordinal: 4, Index: 1}, Epoch: 1})
	for _, position := range [][]byte{nil, used} {
		var log strings.Builder
		s := New(&positionOnly{position})
		if err := s.Open([32]byte{1}, slog.New(slog.NewTextHandler(&log, nil))); err != nil {
			t.Fatal(err)
		}
		if err := s.clear(Point{At: app.Position{Ordinal: 8, Index: 1}, Epoch: 1}); err != nil {
			t.Fatal(err)
		}
		if warned := strings.Contains(log.String(), "clearing"); warned != (position != nil) {
			t.Errorf("with position %x, the log is %q", position, &log)
		}
	}
}
