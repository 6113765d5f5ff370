package delivery

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"sync/atomic"

	"github.com/primebft/prime/app"
)

// application is what the deliverer sees of an app.Application: the same calls whatever way that has to state that it lacks. Only the
// deliverer's goroutine calls it, but for lost.
type application interface {
	// deliver is app.Application's Deliver, and everything else that the records demand.
	deliver(batch []app.Record) ([][]byte, error)
	// jump goes on after a record although what was before it was not delivered. open is a snapshot as of it; nil if there is none.
	jump(at app.Position, open func() (io.ReadCloser, error)) error
	// snapshot is the state after what was delivered, for a checkpoint that is due; nil if it is not this replica's to
	// keep. app.ErrNoSnapshot: not this time.
	snapshot(*Due) (app.Snapshot, error)
	// way is how it comes to state that it lacks.
	way() app.Way
	// lost reports whether it is given nothing before a transfer point of its own.
	lost() bool
	// attend says whom it asks from now on for a transfer point, and for a start without a state.
	attend(request, restart func())
}

// process is an application that does all of that itself. It runs on its own, and may outlive its replica.
type process interface {
	app.Application
	// Snapshot is app.Snapshotter's, if its way is the engine's.
	Snapshot() (app.Snapshot, error)
	Attend(request, restart func())
	// Govern sets the application version of the running epoch, on which Way depends, and the check that a process must
	// pass to attach; see Options.Admits.
	Govern(version int, admits func(way app.Way, since int) error)
	// Declared reports whether Way is that of a process that can run in this epoch.
	Declared() bool
	Jump(at app.Position, open func() (io.ReadCloser, error)) error
	// Replace is Jump for a process whose state is wrong, even if it says that it has what is after that record.
	Replace(at app.Position, open func() (io.ReadCloser, error)) error
	Way() app.Way
	Lost() bool
	// Bare reports whether a process without the state that it should have waits for a Jump, and deals with nothing
	// before.
	Bare() bool
	// Unknown reports whether a result of Deliver is none: the process was not given the record.
	Unknown(result []byte) bool
}

// unknown is the result of a record that the application was not given.
var unknown = []byte{0}

// isUnknown reports whether it is that very result.
func isUnknown(result []byte) bool { return len(result) == 1 && &result[0] == &unknown[0] }

// Outlives reports whether an application that restarts can get its state without replaying every record, at an
// application version. A separate process counts as able to: it may keep its state itself.
func Outlives(a app.Application, version int) bool {
	return IsProcess(a) || WayAt(a, version) != app.NoWay
}

// newApplication is o.App as the deliverer sees it.
func newApplication(o *Options) application {
	a := o.App
	if f, ok := a.(process); ok {
		return &following{app: f, wrong: o.Wrong}
	}
	switch WayAt(a, o.Version) {
	case app.EnginesWay:
		return &restorable{a.(app.Snapshotter)}
	case app.OwnWay:
		return &transferring{app: a.(app.Transferrer), self: int(o.Self), epoch: o.Epoch, request: o.Request}
	}
	return &plain{app: a}
}

// deliver is one call of an application's Deliver. The application may modify its batch, so it gets a copy. The
// payloads are not copied: the caller must not read them afterwards.
func deliver(a app.Application, batch []app.Record) ([][]byte, error) {
	results := a.Deliver(slices.Clone(batch))
	if len(results) != len(batch) {
		return nil, &Defect{What: fmt.Sprintf("the application returned %d results for %d records; it must return one for "+
			"each record, in order",
			len(results), len(batch))}
	}
	return results, nil
}

// Defect is an application that broke its contract, which only a program with a mistake does: nobody knows what state it is in.
type Defect struct {
	What  string
	Stack []byte // of a panic; nil otherwise
}

// Error implements error.
func (d *Defect) Error() string { return d.What }

// Guarded calls f. A panic in it is a Defect.
func Guarded(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = &Defect{What: fmt.Sprintf("the application panicked: %v", p), Stack: debug.Stack()}
		}
	}()
	return f()
}

// restorable is an application whose state the replicas transfer.
type restorable struct{ app app.Snapshotter }

func (r *restorable) deliver(batch []app.Record) ([][]byte, error) { return deliver(r.app, batch) }
func (r *restorable) snapshot(*Due) (app.Snapshot, error)          { return r.app.Snapshot() }
func (r *restorable) way() app.Way                                 { return app.EnginesWay }
func (r *restorable) lost() bool                                   { return false }
func (r *restorable) attend(_, _ func())                           {}

func (r *restorable) jump(at app.Position, open func() (io.ReadCloser, error)) error {
	return restore(at, open, r.app.Restore)
}

// restore passes the snapshot of a checkpoint to load.
func restore(at app.Position, open func() (io.ReadCloser, error), load func(io.Reader) error) error {
	if open == nil {
		return errors.New("this replica's application needs a snapshot to restore, but the applications of the other " +
			"replicas write none: run the same application on all replicas")
	}
	from, err := open()
	if err != nil {
		return fmt.Errorf("snapshot as of %s: %w", at, err)
	}
	defer func() { _ = from.Close() }()
	if err := load(from); err != nil {
		return fmt.Errorf("the application cannot restore the snapshot as of %s: %w", at, err)
	}
	return nil
}

// errRestarted says that the application has not dealt with a batch because it is a new process without a state.
var errRestarted = errors.New("the application restarted without its state")

// following is a process of its own.
type following struct {
	app   process
	wrong bool // its state is
}

func (f *following) deliver(batch []app.Record) ([][]byte, error) {
	results, err := deliver(f.app, batch)
	if err != nil && f.app.Bare() {
		return nil, errRestarted
	}
	for i := range results {
		if f.app.Unknown(results[i]) {
			results[i] = unknown
		}
	}
	return results, err
}
func (f *following) jump(at app.Position, open func() (io.ReadCloser, error)) error {
	if !f.wrong {
		return f.app.Jump(at, open)
	}
	err := f.app.Replace(at, open)
	f.wrong = err != nil
	return err
}
func (f *following) way() app.Way { return f.app.Way() }
func (f *following) lost() bool   { return f.app.Lost() }
func (f *following) attend(request, restart func()) {
	f.app.Attend(request, restart)
}
func (f *following) snapshot(*Due) (app.Snapshot, error) {
	if f.app.Way() != app.EnginesWay {
		return nil, nil
	}
	return f.app.Snapshot()
}

// transferring is an application that takes over state in its own way. While it is lost it is given nothing: what it lacks would make
// the records before its transfer point useless to it.
type transferring struct {
	app     app.Transferrer
	self    int
	epoch   uint32
	request func() // asks for a transfer point

	begun   bool         // it has been told the epoch
	has     app.Position // last record whose effect its state has
	waiting atomic.Bool  // for its transfer point
}

func (t *transferring) snapshot(*Due) (app.Snapshot, error) { return nil, nil }
func (t *transferring) way() app.Way                        { return app.OwnWay }
func (t *transferring) lost() bool                          { return t.waiting.Load() }
func (t *transferring) attend(request, _ func())            { t.request = request }

// begin tells it the epoch, once.
func (t *transferring) begin() {
	if !t.begun {
		t.begun = true
		t.app.Reset(t.epoch)
	}
}

// jump tells it of the gap and has a transfer point ordered. What the snapshot of a checkpoint holds is not its business.
func (t *transferring) jump(at app.Position, _ func() (io.ReadCloser, error)) error {
	t.begin()
	t.waiting.Store(true) // before it knows: what is submitted because of that is refused
	t.app.Gap(t.has, app.Position{Ordinal: at.Ordinal + 1, Index: 1})
	t.request()
	return nil
}

// deliver gives it the records in pieces that end with transfer points.
func (t *transferring) deliver(batch []app.Record) ([][]byte, error) {
	t.begin()
	results := make([][]byte, 0, len(batch))
	for len(batch) > 0 {
		size := 1
		for !batch[size-1].TransferPoint() && size < len(batch) {
			size++
		}
		piece := batch[:size]
		batch = batch[size:]
		point := &piece[size-1]
		own := point.TransferPoint() && point.Origin == t.self
		switch {
		case t.waiting.Load():
			results = append(results, slices.Repeat([][]byte{unknown}, size)...)
			if !own {
				continue
			}
		default:
			got, err := deliver(t.app, piece)
			if err != nil {
				return nil, err
			}
			for i := range got {
				if len(batch) > 0 { // the next call may use the memory again
					got[i] = bytes.Clone(got[i])
				}
			}
			results = append(results, got...)
			t.has = point.Position()
		}
		if !point.TransferPoint() {
			continue
		}
		if err := t.point(point, own); err != nil {
			return nil, err
		}
	}
	return results, nil
}

// point lets it deal with a transfer point: take over state, or hand it to the requester.
func (t *transferring) point(r *app.Record, own bool) error {
	err := t.app.TransferPoint(r.Position(), r.Origin)
	switch {
	case own && err == nil:
		t.has = r.Position()
		t.waiting.Store(false)
	case own:
		t.waiting.Store(true)
		t.request()
	case err != nil:
		return fmt.Errorf("the application failed at the transfer point of r%d at %s: %w", r.Origin, r.Position(), err)
	}
	return nil
}
