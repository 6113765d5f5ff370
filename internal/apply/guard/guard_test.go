package guard

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/primebft/prime/app"
)

// The mistakes that need no faulty disk are in TestSnapshotMistakes of test/cluster.

var errDisk = errors.New("disk failure")

// target is an application whose methods are functions.
type target struct {
	app.Func
	write   func(io.Writer)
	restore func(io.Reader) error
}

func (a *target) Restore(from io.Reader) error { return a.restore(from) }
func (a *target) Release()                     {}

func (a *target) WriteTo(to io.Writer) (int64, error) {
	a.write(to)
	return 0, nil
}

func (a *target) Snapshot() (app.Snapshot, error) {
	if a.write == nil {
		return nil, nil
	}
	return a, nil
}

// failsOnce is a writer whose first write fails.
type failsOnce struct{ writes int }

func (f *failsOnce) Write(b []byte) (int, error) {
	if f.writes++; f.writes == 1 {
		return 0, errDisk
	}
	return len(b), nil
}

func TestIgnoredWriteError(t *testing.T) {
	a := &target{write: func(to io.Writer) { _, _ = to.Write([]byte("a")); _, _ = to.Write([]byte("b")) }}
	taken, _ := new(Guard).Snapshot(a.Snapshot)
	if _, err := taken.WriteTo(new(failsOnce)); err != errDisk {
		t.Errorf("WriteTo returns %v", err)
	}
}

func TestWriteAfterReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &target{write: func(to io.Writer) {
			go func() { synctest.Wait(); _, _ = to.Write([]byte("late")) }()
		}}
		g, stored := &Guard{RealTime: true}, new(strings.Builder)
		taken, _ := g.Snapshot(a.Snapshot)
		if _, err := taken.WriteTo(stored); err != errLate || stored.Len() > 0 {
			t.Errorf("WriteTo returns %v, and has written %q", err, stored)
		}
		if _, err := g.Snapshot(a.Snapshot); !errors.Is(err, errLate) {
			t.Errorf("the next Snapshot returns %v", err)
		}
	})
}

// abandoned is a snapshot that fails, and keeps its writer like a compressor that is still at work.
type abandoned struct{ to io.Writer }

func (a *abandoned) Snapshot() (app.Snapshot, error)     { return a, nil }
func (a *abandoned) WriteTo(to io.Writer) (int64, error) { a.to = to; return 0, errDisk }
func (a *abandoned) Release()                            { _, _ = a.to.Write([]byte("rest")) }

func TestWriteAfterFailureSkipsOneSnapshot(t *testing.T) {
	g, a := new(Guard), new(abandoned)
	for range 2 {
		taken, err := g.Snapshot(a.Snapshot)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := taken.WriteTo(io.Discard); !errors.Is(err, errDisk) {
			t.Errorf("WriteTo returns %v", err)
		}
	}
}

func TestReadErrorIsNeverLost(t *testing.T) {
	for name, restore := range map[string]func(io.Reader) error{
		"swallowed": func(from io.Reader) error { _, _ = io.ReadAll(from); return nil },
		"unseen":    func(from io.Reader) error { _, err := io.ReadFull(from, make([]byte, 4)); return err },
		"replaced":  func(from io.Reader) error { _, _ = io.ReadAll(from); return io.EOF },
	} {
		from := io.MultiReader(strings.NewReader("good"), iotest.ErrReader(errDisk))
		if err := new(Guard).Restore(&target{restore: restore}, from); err != errDisk {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestKeptReader(t *testing.T) {
	var kept io.Reader
	a := &target{restore: func(from io.Reader) error { kept = from; return nil }}
	if err := new(Guard).Restore(a, strings.NewReader("state")); err == nil {
		t.Error("Restore has succeeded without reading")
	}
	if _, err := io.ReadAll(kept); err != errReturned {
		t.Errorf("a later read returns %v", err)
	}
}

// A checkpoint without a snapshot is an empty state only for an application that returns nil for that.
func TestMissingSnapshot(t *testing.T) {
	decodes := func(io.Reader) error { return io.ErrUnexpectedEOF }
	missing := &Source{Reader: strings.NewReader(""), Missing: true}
	if err := new(Guard).Restore(&target{restore: decodes}, missing); err != nil {
		t.Errorf("with a nil snapshot: %v", err)
	}
	a := &target{write: func(io.Writer) {}, restore: func(io.Reader) error { return nil }}
	if err := new(Guard).Restore(a, missing); err != ErrNoState {
		t.Errorf("with an empty snapshot: %v", err)
	}
}

// total is an application without snapshots.
type total struct{ count int }

func (a *total) Deliver(batch []app.Record) [][]byte { a.count++; return make([][]byte, len(batch)) }

// holder is an application around a map.
type holder struct{ state *app.Map }

func (h *holder) Deliver(batch []app.Record) [][]byte { return h.state.Deliver(batch) }

// printer has no state.
type printer struct{ to io.Writer }

func (p printer) Deliver(batch []app.Record) [][]byte {
	_, _ = io.WriteString(p.to, "delivered")
	return make([][]byte, len(batch))
}

func echo(r app.Record) []byte { return r.Payload }

func TestReuse(t *testing.T) {
	pointer, emptied, count := new(total), new(total), 0
	closure := app.Func(func(app.Record) []byte { count++; return nil })
	set := func(state map[string]string, _ app.Record) []byte { state["key"] = "value"; return nil }
	state, inner, unchanged := map[string]string{}, app.NewMap(set, nil), app.NewMap(func(map[string]string,
		app.Record) []byte {
		return nil
	}, nil)
	named, output := app.NewMap(set, nil), new(strings.Builder)
	withMap := func() app.Application { return app.WithMap(state, func(r app.Record) []byte { return set(state, r) }) }
	for name, c := range map[string]struct {
		open func() app.Application
		want error
	}{
		"a pointer":          {func() app.Application { return pointer }, ErrReused},
		"a closure":          {func() app.Application { return closure }, ErrReused},
		"the map of WithMap": {withMap, ErrReused},
		"a new wrapper":      {func() app.Application { return &struct{ app.Snapshotter }{inner} }, ErrReused},
		"a map in a field":   {func() app.Application { return &holder{state: named} }, ErrReused},
		"a shared output":    {func() app.Application { return printer{output} }, nil},
		"a new one":          {func() app.Application { return new(total) }, nil},
		"a function":         {func() app.Application { return app.Func(echo) }, nil},
		"an emptied one":     {func() app.Application { *emptied = total{}; return emptied }, nil},
		"an empty snapshot":  {func() app.Application { return unchanged }, nil},
	} {
		a := c.open()
		NewUse(a).End() // as after a failed start
		first := NewUse(a)
		if err := first.CheckStart(); err != nil {
			t.Errorf("%s: the first use: %v", name, err)
		}
		first.Begin()
		a.Deliver([]app.Record{{Origin: 1, Client: [32]byte{1}}})
		first.End()
		if err := NewUse(c.open()).CheckStart(); err != c.want {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

// resettable is an app.Transferrer that keeps the state of its epoch, as Reset allows.
type resettable struct {
	total
	epoch uint32
}

func (*resettable) Gap(_, _ app.Position)                 {}
func (*resettable) TransferPoint(app.Position, int) error { return nil }

func (r *resettable) Reset(epoch uint32) {
	if epoch != r.epoch {
		*r = resettable{epoch: epoch}
	}
}

func TestReusedTransferrerIsReset(t *testing.T) {
	a := new(resettable)
	for range 2 {
		u := NewUse(a)
		u.Reset(a, 1)
		u.Begin()
		a.Deliver(nil)
		if u.End(); a.count != 1 || a.epoch != 1 {
			t.Errorf("%+v", a)
		}
	}
}
