package remote

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/rpc/appsocket"
)

// journal is a database that appends payloads. As with bbolt when its file grows, a write waits for open snapshots.
type journal struct {
	mu              sync.RWMutex
	state, position []byte
	failure         error
}

func (j *journal) write(change func()) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.failure == nil {
		change()
	}
	return j.failure
}

func (j *journal) Position() ([]byte, error) { return j.position, nil }
func (j *journal) Clear() error              { return j.write(func() { j.state = nil }) }

func (j *journal) Apply(batch []app.Record, position []byte) (results [][]byte, err error) {
	err = j.write(func() {
		for _, r := range batch {
			j.state, results = append(j.state, r.Payload...), append(results, []byte("did "+string(r.Payload)))
		}
		j.position = position
	})
	return results, err
}

func (j *journal) Restore(from io.Reader) error {
	state, err := io.ReadAll(from)
	return errors.Join(err, j.write(func() { j.state = append(j.state, state...) }))
}

type journalAt struct {
	*bytes.Reader
	j *journal
}

func (s journalAt) Release() { s.j.mu.RUnlock() }

func (j *journal) Snapshot() (app.Snapshot, error) {
	j.mu.RLock()
	return journalAt{bytes.NewReader(j.state), j}, nil
}

// journalUpTo3 is a database that an earlier process has left after ordinal 3.
func journalUpTo3(t *testing.T) *journal {
	t.Helper()
	s, socket := startReplaying(t)
	j := new(journal)
	stop := serve(t, socket, app.Durable(j), Options{})
	want(t, s.Deliver(batch(1, 3)), 1, 3)
	_ = stop()
	return j
}

// TestDatabaseResumes: after a restart of both processes, a database gets only later records or a later snapshot.
func TestDatabaseResumes(t *testing.T) {
	t.Parallel()
	for checkpoint, state := range map[uint64]string{2: "12345", 4: "snapshot5"} {
		j := journalUpTo3(t)
		s, socket := startReplaying(t)
		stop := serve(t, socket, app.Durable(j), Options{})
		if err := s.Jump(app.Position{Ordinal: checkpoint, Index: 1}, opened("snapshot")); err != nil {
			t.Fatal(err)
		}
		s.Deliver(batch(checkpoint+1, 5))
		if _ = stop(); string(j.state) != state {
			t.Errorf("from checkpoint %d: %q", checkpoint, j.state)
		}
	}
}

func TestDatabaseErrors(t *testing.T) {
	t.Parallel()
	j := journalUpTo3(t)
	_, socket := listen(t, appsocket.Info{Replica: 2, Cluster: [32]byte{8}, Epoch: 1, Replays: true})
	if err := Serve(context.Background(), socket, app.Durable(j), Options{}); !errors.Is(err, ErrForeign) {
		t.Errorf("another cluster: %v", err)
	}
	err := Serve(context.Background(), socket, app.Durable(j), Options{AnyPosition: true})
	if err == nil || !strings.Contains(err.Error(), "its own position") {
		t.Errorf("AnyPosition: %v", err)
	}
	s, socket := startReplaying(t)
	j.failure = errors.New("disk full")
	var replica sync.WaitGroup
	replica.Go(func() { s.Deliver(batch(1, 4)) })
	if err := Serve(context.Background(), socket, app.Durable(j), Options{}); !errors.Is(err, j.failure) {
		t.Errorf("a failed Apply: %v", err)
	}
	s.Interrupt()
	replica.Wait()
}

// TestDatabaseInLaterEpoch: a database whose last records another epoch may have replaced gets a snapshot.
func TestDatabaseInLaterEpoch(t *testing.T) {
	t.Parallel()
	j, records := journalUpTo3(t), batch(1, 5)
	for i := 1; i < len(records); i++ {
		records[i].Epoch = 2
	}
	s, socket := startReplaying(t)
	stop := serve(t, socket, app.Durable(j), Options{})
	if results := s.Deliver(records[:4]); len(results) == 4 || s.State() != recovery.Invalid {
		t.Fatalf("the database has continued: %q", results)
	}
	if err := s.Jump(app.Position{Ordinal: 4, Index: 1}, opened("snapshot")); err != nil {
		t.Fatal(err)
	}
	want(t, s.Deliver(records[4:]), 5, 5)
	if _ = stop(); string(j.state) != "snapshot5" {
		t.Errorf("%q", j.state)
	}
}

// TestDatabaseWaitsForSnapshot: a write that waits for an unfinished snapshot returns, and the snapshot is complete.
func TestDatabaseWaitsForSnapshot(t *testing.T) { waitForSnapshot(t, app.Durable(new(journal))) }

// lockedJournal is a journal that is not used as an app.Database.
type lockedJournal struct{ journal }

func (j *lockedJournal) Deliver(batch []app.Record) [][]byte {
	results, _ := j.Apply(batch, nil)
	return results
}

func TestApplicationWaitsForRelease(t *testing.T) { waitForSnapshot(t, new(lockedJournal)) }

// TestSnapshotCannotBeBuffered checks that the snapshot then fails with a remedy, and that delivery continues.
func TestSnapshotCannotBeBuffered(t *testing.T) {
	_, err := blockedSnapshot(t, new(lockedJournal), func() { t.Setenv("TMPDIR", t.TempDir()+"/missing") })
	if err == nil || !strings.Contains(err.Error(), "set TMPDIR") {
		t.Fatal(err)
	}
}

func waitForSnapshot(t *testing.T, a app.Application) {
	t.Parallel()
	if equal, err := blockedSnapshot(t, a, func() {}); err != nil || !equal {
		t.Fatalf("the snapshot differs from the state; error %v", err)
	}
}

// blockedSnapshot delivers a record during a snapshot of several pieces, and reports whether that has the right bytes.
func blockedSnapshot(t *testing.T, a app.Application, started func()) (bool, error) {
	if testing.Short() {
		t.Skip("waits for a second")
	}
	s, socket := startReplaying(t)
	serve(t, socket, a, Options{})
	started()
	large := strings.Repeat("1234567", appsocket.MaxPiece/2)
	if err := s.Jump(app.Position{Ordinal: 1, Index: 1}, opened(large)); err != nil {
		t.Fatal(err)
	}
	snapshot, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Release()
	want(t, s.Deliver(batch(2, 2)), 2, 2)
	var got strings.Builder
	_, err = snapshot.WriteTo(&got)
	return got.String() == large, err
}

// refusal returns the error with which Serve ends when a new replica delivers its first record.
func refusal(t *testing.T, a app.Application) error {
	s, socket := startReplaying(t)
	var replica sync.WaitGroup
	replica.Go(func() { s.Deliver(batch(1, 1)) })
	defer replica.Wait()
	defer s.Interrupt()
	return Serve(t.Context(), socket, a, Options{})
}

func TestExistingDatabaseIsNotErased(t *testing.T) {
	t.Parallel()
	j := &journal{state: []byte("the only copy")}
	if err := refusal(t, app.Durable(j)); !errors.Is(err, ErrState) || string(j.state) != "the only copy" {
		t.Errorf("the database has %q: %v", j.state, err)
	}
}

func TestServedApplicationAppliesNothingTwice(t *testing.T) {
	t.Parallel()
	s, socket := start(t)
	l := &ledger{t: t}
	stop := serve(t, socket, l, Options{})
	want(t, s.Deliver(batch(1, 3)), 1, 3)
	_ = stop()
	if err := refusal(t, l); !errors.Is(err, ErrState) {
		t.Error(err)
	}
}
