package guard

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

// note is an application whose state is a text.
type note struct {
	text    string
	restore func(had, read string) (string, error)
	busy    bool // it writes no snapshot
}

func (n *note) Snapshot() (app.Snapshot, error) {
	if n.busy {
		return nil, app.ErrNoSnapshot
	}
	return app.Bytes([]byte(n.text)), nil
}

func (n *note) Restore(from io.Reader) (err error) {
	read, _ := io.ReadAll(from)
	n.text, err = n.restore(n.text, string(read))
	return err
}

func TestTryReturnsToTheInitialState(t *testing.T) {
	failure, largest := errors.New("failure"), strings.Repeat("x", maxInitial)
	replaces := func(_, read string) (string, error) { return read, nil }
	appends := func(had, read string) (string, error) { return had + read, nil }
	needsText := func(had, read string) (string, error) { return read, map[string]error{"": failure}[read] }
	needsNone := func(had, read string) (string, error) { return read, map[string]error{"tried": failure}[had] }
	converts := func(_, read string) (string, error) { return strings.ReplaceAll(read, "null", "[]"), nil }
	for name, c := range map[string]struct {
		note
		undone bool
		want   error
	}{
		"correct":                 {note: note{restore: replaces}, undone: true},
		"largest initial state":   {note: note{text: largest, restore: replaces}, undone: true},
		"too large initial state": {note: note{text: largest + "x", restore: replaces}},
		"no snapshot":             {note: note{restore: replaces, busy: true}},
		"cannot read no bytes":    {note: note{restore: needsText}},
		"converts initial state":  {note: note{text: "null", restore: converts}},
		"appends":                 {note: note{restore: appends}, want: ErrKeepsState},
		"needs an empty state":    {note: note{restore: needsNone}, want: failure},
	} {
		var g Guard
		initial := c.text
		trial := Trial{Target: &c.note, Load: func() error { return g.Restore(&c.note, strings.NewReader("tried")) }}
		undone, err := g.Try(trial)
		if undone != c.undone || !errors.Is(err, c.want) || undone && c.text != initial {
			t.Errorf("%s: got %t, %v and the state %.20q, want %t, %v", name, undone, err, c.text, c.undone, c.want)
		}
		if _, err := g.Try(trial); !errors.Is(err, c.want) {
			t.Errorf("%s: the second trial returns %v, want %v", name, err, c.want)
		}
	}
}

// Another checkpoint can give a second trial another SetVersion, but the initial snapshot is from the first trial.
func TestRetryComparesInTheSameVersion(t *testing.T) {
	var g Guard
	a, outage := &note{restore: func(_, read string) (string, error) { return read, nil }}, errors.New("outage")
	if _, err := g.Try(Trial{Target: a, Load: func() error { return outage }}); err != outage {
		t.Fatalf("got %v, want %v", err, outage)
	}
	setVersion := func() error { a.text = "in the format of version 1"; return nil }
	if undone, err := g.Try(Trial{Target: a, Load: func() error { return nil }, SetVersion: setVersion}); !undone {
		t.Errorf("a correct application is refused: %v", err)
	}
}
