package bridge

import (
	"bytes"
	"context"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/internal/classic"
	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/internal/sys/chans"
)

// world runs bridges and masters on an ideal ordering service, in virtual time.
type world struct {
	*site
	all     []int
	records []app.Record // guarded by site.mu
	version int          // of the next records, which carry it as their epoch; guarded by site.mu
	daemons map[int]*daemon
}

type daemon struct {
	*Bridge
	w        *world
	next     atomic.Int64 // index of the next record
	refusals atomic.Int64 // number of updates that it will refuse
	dropsAsk atomic.Bool  // its next request for a transfer is not ordered before it expires
	pending  sync.Map     // callbacks of SubmitAsync, by the index of the record
}

// simulate starts a secure world in which all masters have applied one update.
func simulate(t *testing.T, f, k int, test func(*world)) {
	simulateVersion(t, f, k, classic.Secure, test)
}

func simulateVersion(t *testing.T, f, k, version int, test func(*world)) {
	simulateWith(t, f, k, func(w *world) { w.version = version }, test)
}

func simulateNoRefresh(t *testing.T, f, k int, test func(*world)) {
	simulateWith(t, f, k, func(w *world) { w.version, w.noRefresh = classic.Secure, true }, test)
}

func simulateWith(t *testing.T, f, k int, configure, test func(*world)) {
	t.Parallel()
	key()
	synctest.Test(t, func(t *testing.T) {
		w := &world{site: newSite(t, f, k), daemons: map[int]*daemon{}}
		configure(w)
		for id := 1; id <= w.g.N(); id++ {
			w.all = append(w.all, id)
			w.restartDaemon(id, io.Discard)
		}
		pass(time.Minute)
		w.step(1, w.all...)
		test(w)
	})
}

func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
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
	w.settle()
	if text := w.disagreement(applied, ids...); text != "" {
		w.t.Fatal(text)
	}
}

// settle waits for a pause between the records of refreshes, in which positions can be compared.
func (w *world) settle() {
	for before, after := -1, 0; before != after; {
		w.locked(func() { before = len(w.records) })
		pass(2 * tick)
		w.locked(func() { after = len(w.records) })
	}
}

// order appends one ordinal, and returns the number of records. Like a faulty origin, it gives any update the stamp
// that r1 expects.
func (w *world) order(origin int, payloads ...[]byte) int64 {
	d := w.daemons[1]
	d.mu.Lock()
	var stamped [][]byte
	for _, payload := range payloads {
		if _, _, ok := ipc.PeekUpdate(payload); ok && d.history != nil {
			payload = stamp(d.state.Resets, payload)
		}
		stamped = append(stamped, payload)
	}
	d.mu.Unlock()
	return w.orderExactly(origin, stamped...)
}

func (w *world) orderExactly(origin int, payloads ...[]byte) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.appendOrdinal(origin, payloads...)
}

func (w *world) appendOrdinal(origin int, payloads ...[]byte) int64 {
	for i, payload := range payloads {
		w.records = append(w.records, app.Record{Index: uint32(i + 1), Total: uint32(len(payloads)), Origin: origin,
			Client: [32]byte{1}, Time: time.Now().UnixNano(), Payload: payload, Epoch: uint32(w.version)})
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
		for chans.Sleep(d.ctx, time.Duration(20+id)*time.Millisecond) == nil {
			var batch []app.Record
			w.locked(func() { batch = w.records[d.next.Load():] })
			if len(batch) > 0 && !d.isolated() {
				d.deliver(batch)
			}
		}
	})
}

func (d *daemon) isolated() (cut bool) {
	d.w.locked(func() { cut = d.w.cut == d.Self })
	return cut
}

func (d *daemon) deliver(batch []app.Record) {
	for i, r := range batch {
		_ = d.Version(int(r.Epoch), 0)
		result := d.Deliver(batch[i : i+1])[0]
		if done, ok := d.pending.LoadAndDelete(d.next.Add(1) - 1); ok {
			done.(func(prime.Result, error))(prime.Result{Result: result}, nil)
		}
	}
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
	if n, ok := parseNote(payload); ok && n.Kind == ask && d.dropsAsk.Load() {
		d.dropsAsk.Store(false)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.retryAt = time.Now().Add(2 * refreshTime)
		return prime.Result{}, prime.ErrOverloaded
	}
	for end := d.w.orderExactly(d.Self, payload); d.next.Load() < end && ctx.Err() == nil; {
		_ = chans.Sleep(ctx, 10*time.Millisecond)
	}
	return prime.Result{}, ctx.Err()
}

func (d *daemon) SubmitAsync(_ context.Context, payload []byte, done func(prime.Result, error)) {
	if d.refusals.Add(-1) >= 0 || d.isolated() {
		done(prime.Result{}, prime.ErrOverloaded)
		return
	}
	d.w.locked(func() { d.pending.Store(d.w.appendOrdinal(d.Self, payload)-1, done) })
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
