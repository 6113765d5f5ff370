package app_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

// tally is a database that counts updates. A real one keeps both fields on disk, and changes them in one transaction.
type tally struct {
	count    int
	position []byte
}

func (t *tally) Position() ([]byte, error) { return t.position, nil }

func (t *tally) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	results := make([][]byte, len(batch))
	for i, r := range batch {
		if r.Update() {
			t.count++
			results[i] = fmt.Append(nil, t.count)
		}
	}
	t.position = position
	return results, nil
}

func (t *tally) Snapshot() (app.Snapshot, error) { return app.Bytes(fmt.Append(nil, t.count)), nil }

func (t *tally) Clear() error {
	t.count = 0
	return nil
}

func (t *tally) Restore(from io.Reader) error {
	_, err := fmt.Fscan(from, &t.count)
	return err
}

// A program passes the result of Durable to prime.Open. examples/lockservice has a database in bbolt.
func ExampleDurable() {
	a := app.Durable(new(tally))

	results := a.Deliver([]app.Record{{Ordinal: 1, Index: 1, Total: 1, Origin: 1, Client: [32]byte{1}, Seq: 1}})
	fmt.Printf("%s, from a %T\n", results[0], app.DatabaseOf(a))
	// Output: 1, from a *app_test.tally
}

var update = []app.Record{{Ordinal: 1, Index: 1, Total: 1, Origin: 1, Client: [32]byte{1}, Seq: 1}}

// TestWrappedDatabase: a caller that does not recognize a database starts it empty, and leaves no position behind.
func TestWrappedDatabase(t *testing.T) {
	t.Parallel()
	db := &tally{count: 7, position: []byte{0}}
	a := struct{ app.Snapshotter }{app.Durable(db)}
	if a.Deliver(update); app.DatabaseOf(a) != nil || db.count != 1 || db.position[0] != 0 {
		t.Fatalf("%+v", db)
	}
	if err := a.Restore(strings.NewReader("41")); err != nil {
		t.Fatal(err)
	}
	if got := a.Deliver(update); string(got[0]) != "42" {
		t.Fatalf("%q after a Restore", got)
	}
}

// TestWrappedDatabaseIsNotCleared: the wrapper cannot tell which cluster a position belongs to.
func TestWrappedDatabaseIsNotCleared(t *testing.T) {
	t.Parallel()
	db := &tally{count: 7, position: []byte("\x01 of another cluster")}
	err := app.Durable(db).Restore(strings.NewReader("41"))
	if !strings.Contains(fmt.Sprint(err), "wrap the Database instead") || db.count != 7 || db.position[0] != 1 {
		t.Errorf("%+v, %v", db, err)
	}
}

// equipped is a database with all optional methods.
type equipped struct {
	tally
	interrupted bool
}

func (*equipped) Query(payload []byte) ([]byte, bool) { return payload, true }
func (*equipped) NewestVersion() int                  { return 3 }
func (*equipped) Version(int, uint64) error           { return errors.ErrUnsupported }
func (e *equipped) Interrupt()                        { e.interrupted = true }

// lookalike is an ordinary application that happens to have the methods of a database.
type lookalike struct {
	tally
	app.Func
}

func TestOptionalMethodsOfDatabase(t *testing.T) {
	t.Parallel()
	plain, db := app.Durable(new(tally)), new(equipped)
	if _, ok := plain.(app.Querier); ok || plain.(app.Versioned).NewestVersion() != 0 {
		t.Error("a database without optional methods has queries or versions")
	}
	a := app.Durable(db)
	a.(app.Interrupter).Interrupt()
	answer, _ := a.(app.Querier).Query([]byte("q"))
	if v := a.(app.Versioned); string(answer) != "q" || v.NewestVersion() != 3 || v.Version(1, 1) == nil ||
		!db.interrupted || app.DatabaseOf(a) != app.Database(db) || fmt.Sprint(a) != "*app_test.equipped" {
		t.Errorf("%v does not forward all methods", a)
	}
	if app.DatabaseOf(new(lookalike)) != nil {
		t.Error("an application became a database without Durable")
	}
}

// personal is a database whose answer is the first byte of the caller's key.
type personal struct{ equipped }

func (*personal) QueryFrom(client [32]byte, _ []byte) ([]byte, bool) { return client[:1], true }

func TestDurableForwardsQueryFrom(t *testing.T) {
	t.Parallel()
	db := new(personal)
	a := app.Durable(db)
	if answer, ok := a.(app.CallerQuerier).QueryFrom([32]byte{'k'}, nil); !ok || string(answer) != "k" {
		t.Errorf("got %q, %v", answer, ok)
	}
	if app.DatabaseOf(a) != app.Database(db) {
		t.Error("the database is not recognized")
	}
	if _, ok := app.Durable(new(equipped)).(app.CallerQuerier); ok {
		t.Error("a database with only Query would be open to clients")
	}
}

// strained is a tally whose queries fail for a local reason, which the next call of Position reports.
type strained struct {
	tally
	fault error
}

func (s *strained) Query([]byte) ([]byte, bool) {
	s.fault = io.ErrShortWrite
	return nil, false
}

func (s *strained) Position() (position []byte, err error) {
	err, s.fault = s.fault, nil
	return s.position, err
}

func TestFailedQueryDoesNotStopAWrappedDatabase(t *testing.T) {
	t.Parallel()
	a := app.Durable(new(strained))
	if err := a.Restore(strings.NewReader("40")); err != nil {
		t.Fatal(err)
	}
	a.(app.Querier).Query(nil)
	a.Deliver(update)
	if got := a.Deliver(update); string(got[0]) != "42" {
		t.Errorf("got %q", got)
	}
}
