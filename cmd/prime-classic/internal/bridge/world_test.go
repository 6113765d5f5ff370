package bridge

import (
	"bytes"
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
)

// world runs bridges and masters on an ideal ordering service, in virtual time.
type world struct {
	*site
	all     []int
	records []app.Record // guarded by site.mu
	daemons map[int]*daemon
}

type daemon struct {
	*Bridge
	w        *world
	next     atomic.Int64 // index of the next record
	refusals atomic.Int64 // number of updates that it will refuse
}

// simulate starts a world in which all masters have applied one update.
func simulate(t *testing.T, f, k int, test func(*world)) {
	t.Parallel()
	key()
	synctest.Test(t, func(t *testing.T) {
		w := &world{site: newSite(t, f, k), daemons: map[int]*daemon{}}
		for id := 1; id <= w.g.N(); id++ {
			w.all = append(w.all, id)
			w.restartDaemon(id, io.Discard)
		}
		pass(time.Minute)
		w.step(1, w.all...)
		test(w)
	})
}

// pass advances the virtual clock.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// step submits an update through the given daemons, and checks their masters.
func (w *world) step(applied uint32, ids ...int) {
	w.t.Helper()
	w.submit(ids...)
	pass(5 * time.Second)
	if text := w.disagreement(applied, ids...); text != "" {
		w.t.Fatal(text)
	}
}

// order appends one ordinal, and returns the number of records.
func (w *world) order(origin int, payloads ...[]byte) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, payload := range payloads {
		w.records = append(w.records, app.Record{Index: uint32(i + 1), Total: uint32(len(payloads)), Origin: origin,
			Client: [32]byte{1}, Time: time.Now().UnixNano(), Payload: payload})
	}
	return int64(len(w.records))
}

// restartDaemon starts a daemon that replays all records.
func (w *world) restartDaemon(id int, log io.Writer) {
	if old := w.daemons[id]; old != nil {
		_ = old.Close()
	}
	d := &daemon{Bridge: w.newBridge(id, log), w: w}
	w.daemons[id] = d
	w.t.Cleanup(func() { _ = d.Close() })
	w.serve(d.Bridge, d)
	d.workers.Go(func() {
		for sleep(d.ctx, time.Duration(20+id)*time.Millisecond) {
			var batch []app.Record
			w.locked(func() { batch = w.records[d.next.Load():] })
			if len(batch) > 0 && !d.isolated() {
				d.Deliver(batch)
				d.next.Add(int64(len(batch)))
			}
		}
	})
}

func (d *daemon) isolated() (cut bool) {
	d.w.locked(func() { cut = d.w.cut == d.Self })
	return cut
}

func (d *daemon) Status() prime.Status {
	if d.isolated() {
		return prime.Status{Connected: 1}
	}
	return prime.Status{Connected: d.Group.N()}
}

func (d *daemon) Submit(ctx context.Context, payload []byte) (prime.Result, error) {
	if d.isolated() {
		return prime.Result{}, prime.ErrOverloaded
	}
	for end := d.w.order(d.Self, payload); d.next.Load() < end && ctx.Err() == nil; {
		sleep(ctx, 10*time.Millisecond)
	}
	return prime.Result{}, ctx.Err()
}

func (d *daemon) SubmitAsync(_ context.Context, payload []byte, done func(prime.Result, error)) {
	if d.refusals.Add(-1) >= 0 || d.isolated() {
		done(prime.Result{}, prime.ErrOverloaded)
		return
	}
	d.w.order(d.Self, payload)
	done(prime.Result{}, nil)
}

func (d *daemon) snapshot() *bytes.Buffer {
	var b bytes.Buffer
	s, err := d.Snapshot()
	if err == nil {
		_, err = s.WriteTo(&b)
	}
	if err != nil {
		d.w.t.Fatal(err)
	}
	return &b
}
