package delivery

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
)

// elsewhere is checkpoints that come from others.
type elsewhere struct {
	Checkpoints
	first func() (io.ReadCloser, error) // the copy on disk
	open  func() (io.ReadCloser, error)
	came  int
}

func (e *elsewhere) After(ordinal uint64) (*Checkpoint, error) {
	open := e.first
	if e.first == nil {
		open = e.open
		e.came++
	}
	e.first = nil
	if open == nil {
		return nil, errors.New("nobody has it")
	}
	return checkpointAt(app.Position{Ordinal: ordinal, Index: 1}, History, open), nil
}

// TestRecordsOfEarlierEpochs: an application without snapshots gets those records of earlier epochs that it has not
// dealt with, each once, although what is on disk is damaged. If nobody has them it fails, and is given nothing that
// follows.
func TestRecordsOfEarlierEpochs(t *testing.T) {
	t.Parallel()
	all, b := records(t)
	ordinals := len(all)
	opens := func(length int) func() (io.ReadCloser, error) {
		return func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(b.Bytes()[:length])), nil }
	}
	for _, others := range []func() (io.ReadCloser, error){opens(b.Len()), nil} {
		var given []uint64
		from := &elsewhere{Checkpoints: &stepper{}, open: others}
		d := newStepper(app.Func(func(r app.Record) []byte {
			given = append(given, r.Ordinal)
			return r.Payload
		}), func(o *Options) { o.Checkpoints, o.History, o.Later = from, newHistory(t), true })
		if d.records.Keep(1<<20, 1<<20); d.records.Waiting() < 1<<20 {
			t.Error("the replica does not wait for the application")
		}
		if _, err := d.adapter.deliver(slices.Clone(all[:10]), 0); err != nil { // before it was down
			t.Fatal(err)
		}
		from.first = opens(b.Len() / 3 * 2)
		d.executed = append(d.executed, effect.Delivery{Ordinal: 2000, Jump: &effect.State{Ordinal: 2000}})
		d.settle()
		err := d.adapter.Err()
		if others == nil {
			if err == nil || len(given) == ordinals {
				t.Errorf("%d records were given, of those that are missing, too: %v", len(given), err)
			}
			d.execute(2001, 2001)
			if d.settle(); slices.Contains(given, 2001) {
				t.Error("it is given what follows records that it lacks")
			}
			continue
		}
		want := make([]uint64, ordinals)
		for i := range want {
			want[i] = uint64(i + 1)
		}
		if err != nil || !slices.Equal(given, want) || from.came != 1 {
			t.Errorf("%d records of %d were given: %v", len(given), ordinals, err)
		}
		if got := d.o.History.Base(); got != uint64(ordinals) || d.records.Waiting() != 0 {
			t.Errorf("the history goes on after %d, and %d bytes wait", got, d.records.Waiting())
		}
		r, ok := d.o.Replies.Get(reply.Key{Client: [32]byte{1}, Seq: 15})
		if !ok || r.Ordinal != 15 || r.Payload != reply.Sum([]byte{15}) {
			t.Errorf("the result of an earlier update is %+v", r)
		}
	}
}

// records is 2,000 of them, and their history.
func records(t *testing.T) (all []app.Record, b bytes.Buffer) {
	t.Helper()
	var chain app.Chain
	for o := uint64(1); o <= 2000; o++ {
		r := app.Record{
			Epoch: 1, Ordinal: o, Index: 1, Total: 1, Origin: 1, Client: [32]byte{1}, Seq: o, Payload: []byte{byte(o)},
		}
		chain.Add(r)
		all = append(all, r)
	}
	f := newHistory(t)
	if err := f.Add(all); err != nil {
		t.Fatal(err)
	}
	whole, err := f.Records()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := history.Join(&b, 0, chain.Sum, whole); err != nil {
		t.Fatal(err)
	}
	return all, b
}

func newHistory(t *testing.T) *history.File {
	t.Helper()
	f, err := history.Open(history.Options{Path: t.TempDir() + "/history"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}
