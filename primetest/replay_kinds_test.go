package primetest_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sim/vtime"
)

// storedAccount is the state of an account that outlives its program.
type storedAccount struct {
	balance  int64
	position []byte       // of a database
	last     app.Position // of a Resumer
}

// kind is a kind of application with the logic of an account.
type kind struct {
	open     func(d *deployment, id int, a *account) app.Application
	separate bool // it runs at the application socket
}

var (
	withSnapshots    = kind{open: func(_ *deployment, _ int, a *account) app.Application { return a }}
	withoutSnapshots = kind{open: func(_ *deployment, _ int, a *account) app.Application {
		return struct{ app.Querier }{a}
	}}
)

var accountKinds = map[string]kind{
	"snapshots":    withSnapshots,
	"no snapshots": withoutSnapshots,
	"database": {open: func(d *deployment, id int, a *account) app.Application {
		a.balance.Store(d.stores[id].balance)
		return app.Durable(&accountDatabase{a, d, &d.stores[id]})
	}},
	"own transfer": {open: func(d *deployment, id int, a *account) app.Application {
		return &transferredAccount{Querier: a, state: a, d: d, id: id, store: new(storedAccount)}
	}},
	"resumer": {open: func(d *deployment, id int, a *account) app.Application {
		a.balance.Store(d.stores[id].balance)
		return resumedAccount{&transferredAccount{Querier: a, state: a, d: d, id: id, store: &d.stores[id]}}
	}},
}

func (k kind) start(d *deployment, id int, dir string) (app.Application, error) {
	a := k.open(d, id, &account{program: d.installed})
	if !k.separate {
		return a, nil
	}
	info := appsocket.Info{Replica: id, Cluster: [32]byte{1}, Epoch: 1, Replays: true}
	ctx, cancel := context.WithCancel(context.Background())
	p := accountProcess{appsocket.New(info, slog.New(slog.DiscardHandler)), cancel, make(chan struct{})}
	err := p.Listen(dir, "")
	go func() {
		defer close(p.ended)
		_ = remote.Serve(ctx, filepath.Join(dir, appsocket.SocketName), a, remote.Options{})
	}()
	return p, err
}

// accountProcess is an application socket whose process ends with the replica.
type accountProcess struct {
	*appsocket.Server
	kill  context.CancelFunc
	ended chan struct{}
}

func (p accountProcess) Close() error {
	p.kill()
	<-p.ended
	return p.Server.Close()
}

type accountDatabase struct {
	state *account
	d     *deployment
	store *storedAccount
}

func (db *accountDatabase) Position() ([]byte, error)     { return db.store.position, nil }
func (db *accountDatabase) Query(p []byte) ([]byte, bool) { return db.state.Query(p) }
func (db *accountDatabase) Restore(from io.Reader) error  { return db.state.Restore(from) }
func (db *accountDatabase) Empty() (bool, error)          { return db.state.balance.Load() == 0, nil }
func (db *accountDatabase) Clear() error                  { db.state.balance.Store(0); return nil }

func (db *accountDatabase) Snapshot() (app.Snapshot, error) {
	db.d.snapshots.Add(1)
	return db.state.Snapshot()
}

func (db *accountDatabase) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	results := db.state.Deliver(batch)
	db.store.balance, db.store.position = db.state.balance.Load(), bytes.Clone(position)
	return results, nil
}

// transferredAccount moves its state itself.
type transferredAccount struct {
	app.Querier
	state *account
	d     *deployment
	id    int
	store *storedAccount
}

func (a *transferredAccount) Deliver(batch []app.Record) [][]byte {
	results := a.state.Deliver(batch)
	a.store.balance, a.store.last = a.state.balance.Load(), batch[len(batch)-1].Position()
	return results
}

func (a *transferredAccount) Reset(uint32)          { a.state.balance.Store(0) }
func (a *transferredAccount) Gap(_, _ app.Position) {}

func (a *transferredAccount) TransferPoint(at app.Position, requester int) error {
	if requester != a.id {
		a.d.points.Store(at, a.state.balance.Load())
		return nil
	}
	vtime.Elapse(time.Second)
	balance, sent := a.d.points.Load(at)
	if !sent {
		return errors.New("no state has arrived")
	}
	a.state.balance.Store(balance.(int64))
	a.store.balance, a.store.last = balance.(int64), at
	return nil
}

type resumedAccount struct{ *transferredAccount }

func (a resumedAccount) LastRecord() (uint32, app.Position, error) {
	return uint32(min(a.store.last.Ordinal, 1)), a.store.last, nil
}

// restartEmpty is restart after the applications have lost their stored states, so that every kind replays.
func (d *deployment) restartEmpty(p program, ids ...int) {
	for _, id := range ids {
		d.Kill(id)
		d.stores[id] = storedAccount{}
	}
	d.restart(p, ids...)
}

func forEveryKind(t *testing.T, test func(t *testing.T, name string, d *deployment)) {
	skipDeployments(t)
	for name, k := range accountKinds {
		for _, place := range []string{"embedded", "socket"} {
			k.separate = place == "socket"
			runDeployment(t, name+","+place, func(t *testing.T) { test(t, name, deploy(t, original, k)) })
		}
	}
}

//make:test-long
//make:test-virtual snapshots,embedded
func TestUnchangedProgramOfEveryKind(t *testing.T) {
	forEveryKind(t, func(t *testing.T, _ string, d *deployment) {
		d.restart(original, everyReplica...)
		d.waitHealthy(everyReplica...)
		d.submit("1")
		d.restartEmpty(original, 4)
		d.waitHealthy(4)
		d.roll(original)
		d.expect("501")
		for _, id := range everyReplica {
			if d.warns(id) {
				t.Errorf("r%d reports a changed application", id)
			}
		}
	})
}

// A database that has lost its last transactions executes those again, and waits for no snapshot.
//
//make:test-long
//make:test-virtual embedded
func TestRestartedDatabaseTakesNoSnapshot(t *testing.T) {
	for _, place := range []string{"embedded", "socket"} {
		runDeployment(t, place, func(t *testing.T) {
			d := deploy(t, original, kind{accountKinds["database"].open, place == "socket"})
			d.Kill(4)
			before := d.stores[4]
			d.restart(original, 4)
			d.submit("1")
			d.Kill(4)
			d.stores[4] = before
			d.snapshots.Store(0)
			d.roll(original)
			vtime.Elapse(10 * time.Second)
			d.expect("501")
			if count := d.snapshots.Load(); count != 0 {
				t.Errorf("the restarts have caused %d snapshots", count)
			}
		})
	}
}

//make:test-long
//make:test-virtual resumer,embedded
func TestOneChangedProgramOfEveryKind(t *testing.T) {
	forEveryKind(t, func(t *testing.T, name string, d *deployment) {
		d.restartEmpty(strict, 4)
		d.Wait("the health warning", func() bool { return d.warns(4) })
		d.expect("500")
		if name == "no snapshots" {
			d.expectRemedy(4)
			d.restart(original, 4)
		}
		d.waitHealthy(4)
		d.restart(d.installed, 4)
		d.waitHealthy(4)
		answer, err := d.Replica(4).Query(t.Context(), nil)
		replaysAgain := name == "own transfer" // it has neither a snapshot nor a stored state
		if string(answer.Value) != "500" || d.warns(4) != replaysAgain {
			t.Errorf("r4 answers %q (%v), with the warning: %t", answer.Value, err, d.warns(4))
		}
	})
}

//make:test-long
//make:test-virtual snapshots,embedded
func TestAllProgramsOfEveryKindChanged(t *testing.T) {
	forEveryKind(t, func(t *testing.T, _ string, d *deployment) {
		d.restartEmpty(strict, everyReplica...)
		d.expect("")
		d.restart(strict, everyReplica...) // a stored state now has the difference
		d.expectRemedy(everyReplica...)
		d.expect("")
		d.restartEmpty(original, everyReplica...)
		d.waitHealthy(everyReplica...)
		d.expect("500")
		if d.warns(1) {
			t.Error("the health warning remains")
		}
	})
}
