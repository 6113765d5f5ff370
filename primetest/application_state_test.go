package primetest_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// forgettable counts updates. If forgetful, its Restore drops the count, like a build that has renamed a field.
type forgettable struct {
	Count     int
	forgetful bool
}

func (a *forgettable) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(app.Record) []byte { a.Count++; return nil }).Deliver(batch)
}

func (a *forgettable) Query([]byte) ([]byte, bool) {
	answer, _ := json.Marshal(a.Count)
	return answer, true
}

func (a *forgettable) Snapshot() (app.Snapshot, error) {
	state, err := json.Marshal(a)
	return app.Bytes(state), err
}

func (a *forgettable) Restore(from io.Reader) error {
	state, err := io.ReadAll(from)
	if err != nil || a.forgetful {
		return err
	}
	return json.Unmarshal(state, a)
}

// A follower whose Restore has dropped the state stops before its first read.
func TestFollowerWithWrongStateStops(t *testing.T) { vtime.Test(t, testFollowerWithWrongStateStops) }

func testFollowerWithWrongStateStops(t *testing.T) {
	long(t)
	c := primetest.New(t, func(int, string) (*forgettable, error) { return new(forgettable), nil },
		primetest.WithSize(0, 0))
	conn := c.Client()
	for range 3 {
		submitText(t, conn, "add")
	}
	c.Checkpoint()
	f, err := follow.Open(t.Context(), followerConfig(t, c.Config()), &forgettable{forgetful: true})
	if err == nil {
		defer f.Close()
	}
	if !errors.Is(err, follow.ErrDiverged) {
		t.Errorf("Open returns %v", err)
	}
}

func submitText(t *testing.T, conn *client.Client, payload string) {
	t.Helper()
	if _, err := conn.Submit(t.Context(), []byte(payload)); err != nil {
		t.Fatal(err)
	}
}

func followerConfig(t *testing.T, cluster config.Cluster) follow.Config {
	return follow.Config{Cluster: cluster, Key: client.NewKey(), Dir: t.TempDir()}
}

// readAfterOpen opens a stopped replica, and then a follower, each with a new result of a. It passes the outcome of
// each one's query "get" to check.
func readAfterOpen[A app.Application](t *testing.T, c *primetest.Cluster[A], a func() app.Application,
	check func(host, answer string, err error)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	cfg, err := prime.LoadConfig(c.Dir(4))
	if err != nil {
		t.Fatal(err)
	}
	r, err := prime.Open(cfg, a())
	if err != nil {
		t.Fatal(err)
	}
	answer, err := r.Query(ctx, []byte("get"))
	_ = r.CloseNow() // Err has the reason
	if err != nil {
		err = errors.Join(err, r.Err())
	}
	check("replica", string(answer.Value), err)
	f, err := follow.Open(ctx, followerConfig(t, c.Config()), a())
	if err == nil {
		defer f.Close()
		answer, err = f.Query(ctx, []byte("get"))
	}
	check("follower", string(answer.Value), err)
}

// rows is a database in memory.
type rows struct {
	mu       sync.Mutex
	data     map[string]string
	position []byte
}

func (d *rows) Query([]byte) ([]byte, bool) { return nil, true }

func (d *rows) Position() ([]byte, error) { return d.position, nil }

func (d *rows) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	d.position = append([]byte(nil), position...)
	return make([][]byte, len(batch)), nil
}

func (d *rows) Snapshot() (app.Snapshot, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return app.WithMap(d.data, nil).Snapshot()
}

func (d *rows) Clear() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.data)
	return nil
}

func (d *rows) Restore(from io.Reader) error { return app.WithMap(d.data, nil).Restore(from) }

type queryingSnapshotter interface {
	app.Snapshotter
	app.Querier
}

// A replica or follower refuses the database of an existing service, and leaves the content in it.
func TestExistingDatabaseIsNotErased(t *testing.T) { vtime.Test(t, testExistingDatabaseIsNotErased) }

func testExistingDatabaseIsNotErased(t *testing.T) {
	long(t)
	c := primetest.New(t, func(int, string) (app.Application, error) {
		return app.Durable(&rows{data: map[string]string{}}), nil
	})
	submitText(t, c.Client(), "x")
	c.Kill(4)
	for _, wrapped := range []bool{false, true} {
		var existing *rows
		readAfterOpen(t, c, func() app.Application {
			existing = &rows{data: map[string]string{"customer/1": "the only copy"}}
			if wrapped {
				return struct{ queryingSnapshotter }{app.Durable(existing).(queryingSnapshotter)}
			}
			return app.Durable(existing)
		}, func(host, _ string, err error) {
			if err == nil || !strings.Contains(err.Error(), "start with an empty database") || len(existing.data) != 1 {
				t.Errorf("%s, wrapped %v: the database has %v, and the error is %v", host, wrapped, existing.data, err)
			}
		})
	}
}

// indexRows is a follower's database that keeps another form of the state.
type indexRows struct{ *rows }

func (indexRows) Snapshot() (app.Snapshot, error) { return nil, app.ErrNoSnapshot }

// declaringIndex also says whether it is empty.
type declaringIndex struct{ indexRows }

func (d declaringIndex) Empty() (bool, error) { return len(d.data) == 0, nil }

// Only the method Empty tells whether a database without snapshots may be cleared.
func TestFollowerKeepsExistingDatabase(t *testing.T) {
	vtime.Test(t, testFollowerKeepsExistingDatabase)
}

func testFollowerKeepsExistingDatabase(t *testing.T) {
	long(t)
	c := primetest.New(t, func(int, string) (app.Application, error) {
		return app.Durable(&rows{data: map[string]string{}}), nil
	})
	submitText(t, c.Client(), "x")
	c.Kill(4)
	var existing *rows
	readAfterOpen(t, c, func() app.Application {
		existing = &rows{data: map[string]string{"report/2019": "the only copy"}}
		return app.Durable(indexRows{existing})
	}, func(host, _ string, err error) {
		if err == nil || !strings.Contains(err.Error(), "add the method Empty") || len(existing.data) != 1 {
			t.Errorf("%s: the database has %v, and the error is %v", host, existing.data, err)
		}
	})
	readAfterOpen(t, c, func() app.Application {
		return app.Durable(declaringIndex{indexRows{&rows{data: map[string]string{}}}})
	}, func(host, _ string, err error) {
		if err != nil {
			t.Errorf("%s, with an empty database: %v", host, err)
		}
	})
}

func newTextMap() *app.Map {
	return app.NewMap(func(state map[string]string, r app.Record) []byte {
		state["text"] += string(r.Payload)
		return nil
	}, func(state map[string]string, payload []byte) ([]byte, bool) {
		return []byte(state["text"]), string(payload) == "get"
	})
}

// A used app.Map is refused until a checkpoint can replace its state.
func TestReopenedMapAppliesNothingTwice(t *testing.T) {
	vtime.Test(t, testReopenedMapAppliesNothingTwice)
}

func testReopenedMapAppliesNothingTwice(t *testing.T) {
	long(t)
	c := primetest.New(t, func(int, string) (*app.Map, error) { return newTextMap(), nil })
	submitText(t, c.Client(), "x")
	c.WaitConverged()
	c.Kill(4)
	used := func() app.Application { return c.App(4) }
	readAfterOpen(t, c, used, func(host, answer string, err error) {
		if err == nil || !strings.Contains(err.Error(), "create a new application") {
			t.Errorf("%s: a linearizable read returns %q, %v", host, answer, err)
		}
	})
	c.Restart(4)
	c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}}) // the log begins after a checkpoint
	c.WaitConverged()
	c.Kill(4)
	readAfterOpen(t, c, used, func(host, answer string, err error) {
		if answer != "x" || err != nil {
			t.Errorf("%s: after a checkpoint, a linearizable read returns %q, %v", host, answer, err)
		}
	})
}

// lastText keeps the last payload. It returns no snapshot, and no error, while it is empty.
type lastText struct{ text string }

func (l *lastText) Query(payload []byte) ([]byte, bool) {
	return []byte(l.text), string(payload) == "get"
}

func (l *lastText) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		if string(r.Payload) != "get" {
			l.text = string(r.Payload)
		}
		return []byte(l.text)
	}).Deliver(batch)
}

func (l *lastText) Snapshot() (app.Snapshot, error) {
	if l.text == "" {
		return nil, nil
	}
	return app.Bytes([]byte(l.text)), nil
}

func (l *lastText) Restore(from io.Reader) error {
	text, err := io.ReadAll(from)
	l.text = string(text)
	return err
}

// A cluster is reconfigured before its first update.
func TestNilSnapshotOfEmptyState(t *testing.T) { vtime.Test(t, testNilSnapshotOfEmptyState) }

func testNilSnapshotOfEmptyState(t *testing.T) {
	long(t)
	c := primetest.New(t, func(int, string) (*lastText, error) { return new(lastText), nil })
	c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
	submitText(t, c.Client(), "acknowledged")
	c.WaitConverged()
	for _, id := range c.IDs() {
		c.Restart(id)
	}
	c.Kill(4)
	readAfterOpen(t, c, func() app.Application { return new(lastText) }, func(host, answer string, err error) {
		if answer != "acknowledged" || err != nil {
			t.Errorf("after a restart, a %s answers %q, %v", host, answer, err)
		}
	})
}

// A reconfiguration is no gap for an observer.
func TestStatelessFollowerCrossesEpochs(t *testing.T) {
	vtime.Test(t, testStatelessFollowerCrossesEpochs)
}

func testStatelessFollowerCrossesEpochs(t *testing.T) {
	long(t)
	c := primetest.New(t, func(int, string) (*app.Map, error) { return newTextMap(), nil })
	conn, cfg, seen := c.Client(), followerConfig(t, c.Config()), newTextMap()
	cfg.Stateless = true
	f, err := follow.Open(t.Context(), cfg, seen)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, setting := range []string{"limits.sessions=20000", "limits.sessions=20001"} {
		submitText(t, conn, "a")
		c.Reconfigure(config.Edits{Settings: []string{setting}})
		submitText(t, conn, "b")
	}
	err = f.Barrier(t.Context())
	if text, _ := seen.Query([]byte("get")); err != nil || string(text) != "abab" {
		t.Errorf("the follower has %q, %v", text, err)
	}
}
