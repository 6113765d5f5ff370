package delivery

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/vfs"
)

// ledger is a database that lists the ordinals that it has applied. Clear and Restore are not atomic.
type ledger struct {
	state, position []byte
	calls           []string
	writes, failAt  int // the write with this number fails, as if the process had been killed there
}

var errKilled = errors.New("killed")

func (l *ledger) write(change func()) error {
	if l.writes++; l.writes == l.failAt {
		return errKilled
	}
	change()
	return nil
}

func (l *ledger) Position() ([]byte, error)   { return l.position, nil }
func (l *ledger) Query([]byte) ([]byte, bool) { return l.state, true }
func (l *ledger) NewestVersion() int          { return 1 }

func (l *ledger) Version(version int, from uint64) error {
	l.calls = append(l.calls, fmt.Sprint("version ", version, " from ", from))
	return nil
}

func (l *ledger) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	return make([][]byte, len(batch)), l.write(func() {
		for _, r := range batch {
			l.state = append(l.state, byte(r.Ordinal))
		}
		l.position = position
	})
}

func (l *ledger) Snapshot() (app.Snapshot, error) {
	return app.Bytes(bytes.Clone(l.state)), nil
}

func (l *ledger) Clear() (err error) {
	l.calls = append(l.calls, "clear")
	for len(l.state) > 0 && err == nil {
		err = l.write(func() { l.state = l.state[1:] })
	}
	return err
}

func (l *ledger) Restore(from io.Reader) error {
	l.calls = append(l.calls, "restore")
	state, err := io.ReadAll(from)
	for i := 0; i < len(state) && err == nil; i++ {
		err = l.write(func() { l.state = append(l.state, state[i]) })
	}
	return err
}

// upTo is the state of a ledger after an ordinal.
func upTo(last byte) (state []byte) {
	for o := byte(1); o <= last; o++ {
		state = append(state, o)
	}
	return state
}

// run is one process of a replica with a database.
type run struct{ *stepper }

// copies returns a directory in memory, for the copies of cleared databases.
var copies = sync.OnceValue(func() string {
	vfs.Mount("/copies", memfs.New("/copies"))
	return "/copies"
})

func startRun(db app.Database, edit func(*Options)) *run {
	r := new(run)
	r.stepper = newStepper(app.Durable(db), func(o *Options) {
		o.Cluster, o.Dir = [32]byte{1}, copies()
		if edit != nil {
			edit(o)
		}
	}).roomy()
	return r
}

// step executes ordinals one at a time. A checkpoint is due after every fourth.
func (r *run) step(from, to uint64) *run {
	for o := from; o <= to && r.crash == nil; o++ {
		d := delivery(o, 1, 10)
		if o%4 == 0 {
			d.State = &effect.State{Ordinal: o, Time: d.Time}
		}
		r.executed = append(r.executed, *d)
		r.settle()
	}
	return r
}

// from continues the stream after a checkpoint.
func (r *run) from(c *Checkpoint) *run {
	r.made[c.Due.State.Ordinal] = c
	r.executed = append(r.executed, effect.Delivery{Ordinal: c.Due.State.Ordinal, Jump: c.Due.State})
	r.settle()
	return r
}

// ledgerUpTo is a database that an earlier process has left after an ordinal.
func ledgerUpTo(ordinal uint64) *ledger {
	l := new(ledger)
	startRun(l, nil).step(1, ordinal)
	return &ledger{state: l.state, position: l.position}
}

// checkpointsUpTo12 are the checkpoints of a replica that never restarted.
func checkpointsUpTo12() map[uint64]*Checkpoint { return startRun(new(ledger), nil).step(1, 12).made }

// TestDatabaseResumes: from every stored position and every start of the stream, a database gets each record once, and
// a Restore only if it is behind the checkpoint. Its later checkpoints equal those of other replicas.
func TestDatabaseResumes(t *testing.T) {
	t.Parallel()
	theirs := checkpointsUpTo12()
	for stored := uint64(1); stored <= 10; stored++ {
		for _, start := range []uint64{0, 4, 8} {
			l := ledgerUpTo(stored)
			r := startRun(l, func(o *Options) { o.Version = 1 })
			if start > 0 {
				r.from(theirs[start])
			}
			r.step(start+1, 12)
			want := []string{fmt.Sprint("version 1 from ", max(stored, start)+1)}
			if stored < start {
				want = append([]string{want[0], "clear", "restore"}, want...)
			}
			if r.crash != nil || !bytes.Equal(l.state, upTo(12)) || !slices.Equal(l.calls, want) {
				t.Fatalf("stored %d, start %d: %v, %q, %v", stored, start, l.state, l.calls, r.crash)
			}
			for o := start + 1; o <= 12; o++ {
				_, answered := r.o.Replies.Get(reply.Key{Client: [32]byte{1}, Seq: o})
				c := r.made[o]
				if answered != (o > stored) || (c != nil) != (o%4 == 0 && o >= stored) {
					t.Fatalf("stored %d, start %d: ordinal %d has result %v and checkpoint %v", stored, start, o, answered, c)
				}
				if c == nil {
					continue
				}
				data, _ := c.Open()
				if state, _ := io.ReadAll(data); !bytes.Equal(state, upTo(byte(o))) || c.Due.Digest != theirs[o].Due.Digest {
					t.Fatalf("stored %d, start %d: checkpoint %d has %v", stored, start, o, state)
				}
			}
		}
	}
}

// TestDatabaseKilled stops a replica at each write of a rebuild and of the records after it. The next process starts
// at the checkpoint, or at ordinal 1 because its log has lost the checkpoint.
func TestDatabaseKilled(t *testing.T) {
	t.Parallel()
	at8 := checkpointsUpTo12()[8]
	for failAt := 1; failAt <= 17; failAt++ { // invalidation, 3 removals, 8 insertions, position, 4 batches
		for _, start := range []uint64{0, 8} {
			l := ledgerUpTo(3)
			l.failAt = failAt
			if r := startRun(l, nil).from(at8).step(9, 12); !errors.Is(r.crash, errKilled) {
				t.Fatalf("write %d: %v", failAt, r.crash)
			}
			r := startRun(l, nil)
			if start > 0 {
				r.from(at8)
			}
			if r.step(start+1, 12); r.crash != nil || !bytes.Equal(l.state, upTo(12)) {
				t.Fatalf("write %d, start %d: %v, %v", failAt, start, l.state, r.crash)
			}
		}
	}
}

// TestDatabaseAhead: a database is neither read nor captured until the stream has confirmed its position.
func TestDatabaseAhead(t *testing.T) {
	t.Parallel()
	r := startRun(ledgerUpTo(5), nil).step(1, 4)
	answer := put(r.stepper, 1, "state")
	r.settle()
	standing := r.Standing()
	if applied, _ := r.Applied(); len(answer) > 0 || applied != 0 || standing.Phase != recovery.Skipping ||
		!standing.Answers() {
		t.Fatalf("%d answers at ordinal %d: %+v", len(answer), applied, standing)
	}
	r.step(5, 5)
	wantAnswer(t, answer, fmt.Sprintf("answered %q as of 5", upTo(5)))
	if applied, _ := r.Applied(); applied != 5 {
		t.Fatal(applied)
	}
}

// TestSealOfADatabaseAhead checks that a forced reconfiguration gets the state at the end of the log from a database
// with later records, or an error if the records for a rebuild are gone.
func TestSealOfADatabaseAhead(t *testing.T) {
	t.Parallel()
	for _, held := range []bool{true, false} {
		l := ledgerUpTo(5)
		r := startRun(l, nil)
		if !held {
			r.records.Keep(1, 1)
		}
		err := r.step(1, 4).Seal(4, true)
		want := map[bool][]byte{true: upTo(4), false: upTo(5)}[held]
		if r.settle(); (err == nil) != held || !bytes.Equal(l.state, want) {
			t.Errorf("records held %t: state %v, error %v", held, l.state, err)
		}
	}
}

// TestDatabaseIsRebuilt lists the reasons for which a valid position is not resumed.
func TestDatabaseIsRebuilt(t *testing.T) {
	t.Parallel()
	at4 := checkpointsUpTo12()[4]
	for name, edit := range map[string]func(*Options){
		"diverged":               overruled,
		"lost state":             func(o *Options) { o.Doubts = LostState },
		"reset":                  func(o *Options) { o.Epoch = 2 },
		"forced reconfiguration": func(o *Options) { o.Running = 2 },
	} {
		l := ledgerUpTo(7)
		if r := startRun(l, edit).from(at4); r.crash != nil || !bytes.Equal(l.state, upTo(4)) {
			t.Errorf("%s: %v, %v", name, l.state, r.crash)
		}
	}
	for _, doubts := range []Doubts{LostState, 0} { // the state stays, also over a restart, until the stream replaces it
		l := ledgerUpTo(7)
		startRun(l, func(o *Options) { o.Doubts = LostState }).settle()
		r := startRun(l, func(o *Options) { o.Doubts = doubts })
		answer := put(r.stepper, 0, "state")
		if r.settle(); !bytes.Equal(l.state, upTo(7)) || len(answer) > 0 {
			t.Errorf("before the first record: %v, %d answers", l.state, len(answer))
		}
		if r.step(1, 2); !bytes.Equal(l.state, upTo(2)) {
			t.Errorf("after the first records: %v", l.state)
		}
	}
	l := ledgerUpTo(4) // an ordinary reconfiguration
	startRun(l, func(o *Options) { o.Running = 2 }).from(at4)
	if len(l.calls) != 1 || l.calls[0] != "version 0 from 5" {
		t.Errorf("at the end of an epoch: %q", l.calls)
	}

	l = ledgerUpTo(7) // a forced reconfiguration while the process is still skipping
	r := startRun(l, nil).step(1, 4)
	r.nextEpoch()
	if r.from(at4); r.crash != nil || !bytes.Equal(l.state, upTo(4)) {
		t.Errorf("in the next epoch: %v, %v", l.state, r.crash)
	}
}

// TestDatabaseIsRefused: a database that the stream does not lead to stops the replica, and is left as it is.
func TestDatabaseIsRefused(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*ledger, *Options, *effect.Delivery)
		last   uint64
		want   string
	}{
		"cluster": {func(_ *ledger, o *Options, _ *effect.Delivery) { o.Cluster[0]++ }, 0, "belongs to cluster"},
		"damage":  {func(l *ledger, _ *Options, _ *effect.Delivery) { l.position[40]++ }, 0, "is damaged"},
		"cut":     {func(l *ledger, _ *Options, _ *effect.Delivery) { l.position = l.position[:9] }, 0, "is damaged"},
		"payload": {func(_ *ledger, _ *Options, d *effect.Delivery) { d.Updates[0].Payload[0]++ }, 7, "cluster at 7.1"},
		"time":    {func(_ *ledger, _ *Options, d *effect.Delivery) { d.Time = 1e9 }, 1, "cluster at 1.1"},
	} {
		l, first := ledgerUpTo(7), delivery(1, 1, 10)
		r := startRun(l, func(o *Options) { c.change(l, o, first) })
		opened := r.refused == nil
		if opened {
			r.executed = append(r.executed, *first)
			r.settle()
			r.step(2, c.last)
		}
		err := cmp.Or(r.refused, r.crash)
		if err == nil || !strings.Contains(err.Error(), c.want) || opened != (c.last > 0) || l.writes > 0 {
			t.Errorf("%s: %d writes, %v", name, l.writes, err)
		}
	}
}

// TestUnusedDatabaseAnswers: a database that has received no record answers queries, also after a restart.
func TestUnusedDatabaseAnswers(t *testing.T) {
	t.Parallel()
	l := new(ledger)
	for range 2 {
		r := startRun(l, isolated)
		answer := put(r.stepper, 0, "state")
		writes := l.writes
		if r.settle(); l.writes != writes || len(answer) > 0 {
			t.Fatal("the database was modified or read before any replica had answered")
		}
		r.connected++
		r.settle()
		wantAnswer(t, answer, `answered "" as of 0`)
	}
}

// TestDatabaseFailsWhileTheEpochEnds: the next epoch does not start with a database that has failed.
func TestDatabaseFailsWhileTheEpochEnds(t *testing.T) {
	t.Parallel()
	l, stop := ledgerUpTo(1), make(chan struct{})
	r := startRun(l, func(o *Options) { o.Stop = stop })
	close(stop)
	l.failAt = 1
	if r.step(1, 2).nextEpoch(); !errors.Is(r.refused, errKilled) {
		t.Fatal(r.refused)
	}
}

// forgetful does not store the position of an empty batch.
type forgetful struct{ *ledger }

func (f forgetful) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	if len(batch) == 0 {
		return nil, nil
	}
	return f.ledger.Apply(batch, position)
}

// overeager restores a position with the state.
type overeager struct{ *ledger }

func (o overeager) Restore(from io.Reader) error {
	o.position = ledgerUpTo(4).position
	return o.ledger.Restore(from)
}

func TestDatabaseBreaksContract(t *testing.T) {
	t.Parallel()
	for want, db := range map[string]app.Database{
		"even if the batch is empty":   forgetful{new(ledger)},
		"Restore has set the position": overeager{new(ledger)},
	} {
		if r := startRun(db, nil).from(checkpointsUpTo12()[4]); !strings.Contains(fmt.Sprint(r.crash), want) {
			t.Errorf("%T: %v", db, r.crash)
		}
	}
}

// TestDatabaseInsideOrdinal: a position may be inside an ordinal, as after a batch of a history.
func TestDatabaseInsideOrdinal(t *testing.T) {
	t.Parallel()
	all := NewRecords(1, 1, 0, 0).newEntry(delivery(1, 3, 10)).records
	l := new(ledger)
	d := followerOf(t, app.Durable(l))
	if _, err := d.Deliver(all[:2], 0); err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	recent := history.NewWindow(recentBytes)
	recent.Add(all, 0, 0)
	if _, err := recent.Snapshot().WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	due := &Due{State: &effect.State{Ordinal: 1}, Records: 3, Digest: sumOf(all), Content: History}
	r := startRun(l, nil).from(&Checkpoint{Due: due, Open: opener(b.Bytes())}).step(2, 2)
	if r.crash != nil || !bytes.Equal(l.state, []byte{1, 1, 1, 2}) {
		t.Fatal(l.state, r.crash)
	}
}
