package sqlite

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sys/fsutil"
)

// Queries run on views: read transactions on connections of their own. view.go is the view of a trial.

// viewSteps is the least budget of a query on a view, which delays no update.
const viewSteps = 250_000_000

// maxIdleReaders limits the connections that are kept for later views, each with up to 16 MiB of cached pages.
const maxIdleReaders = 8

// atSchemaCookie is the offset of the header's field that changes with the schema.
const atSchemaCookie = 40

var (
	errInterrupted = &sqlError{code: lib.SQLITE_INTERRUPT, text: "interrupted"}
	errViewEnded   = errors.New("the view has ended: the database restarts its WAL, or is cleared or closed")
)

// reader is a connection for views.
type reader struct {
	*conn
	cookie uint32 // of the schema for which it has compiled statements
}

// queryView implements app.View.
type queryView struct {
	db      *DB
	reader  *reader
	state   state
	version int
	revoked atomic.Bool // a running query must end, and the view with it

	// viewPool.mu guards these.
	use     viewUse
	awaited bool // see viewPool.await
}

type viewUse uint8

const (
	viewFree viewUse = iota
	viewRunning
	viewEnded // the reader belongs to the pool again
)

// viewPool has the open views of a DB, and its idle readers. Its lock follows DB.mu, and is never held during a query.
type viewPool struct {
	mu    sync.Mutex
	open  map[*queryView]struct{} // nil until the first call of View
	idle  []*reader
	ended *sync.Cond // a view has ended
}

// OffersViews implements [app.Viewer]. It returns false with Rules.SerialQueries, and for a type that embeds the DB,
// because views would bypass that type's QueryFrom. Such a type may override OffersViews, and View if necessary.
func (db *DB) OffersViews(outer any) bool { return outer == db && !db.rules.SerialQueries }

// View implements [app.Viewer]. It starts a read transaction on another connection.
func (db *DB) View() (app.View, error) {
	var v *queryView
	var refusal error
	err := db.use(func(*conn) error {
		db.views.enable()
		if err := db.drainViews(); err != nil {
			return err
		}
		if db.wal.drain.phase >= drainEnding {
			refusal = app.ErrViewLater
		} else {
			v, refusal = db.openQueryView()
		}
		return nil
	})
	if err = cmp.Or(err, refusal); err != nil {
		if v != nil {
			v.Release()
		}
		return nil, err
	}
	return v, nil
}

// openQueryView returns app.ErrNoView while a migration is pending, which a query must run and roll back.
func (db *DB) openQueryView() (*queryView, error) {
	r, err := db.views.takeReader(db.path)
	if err != nil {
		return nil, db.readFailed(err)
	}
	s, err := db.beginReading(r.conn)
	if err != nil {
		r.close()
		return nil, db.readFailed(err)
	}
	v := &queryView{db: db, reader: r, state: s, version: db.version}
	db.views.add(v)
	if s.attempted <= db.version {
		v.Release()
		return nil, app.ErrNoView
	}
	return v, nil
}

// readFailed handles a local error of a view. A lack of resources fails only the query, so that no client can stop a
// replica by reading. Anything else may be damage, and fails the DB.
func (db *DB) readFailed(err error) error {
	transient := []int32{lib.SQLITE_NOMEM, lib.SQLITE_CANTOPEN, lib.SQLITE_BUSY}
	if e, ok := errors.AsType[*sqlError](err); ok && !slices.Contains(transient, e.code) && !fsutil.LacksSpace(err) {
		return db.fail(err)
	}
	return fmt.Errorf("cannot query the %s: %w", db, err)
}

// QueryFrom implements app.View.
func (v *queryView) QueryFrom(ctx context.Context, client [32]byte, payload []byte) ([]byte, bool, error) {
	db := v.db
	if err := cmp.Or(db.failed(), ctx.Err()); err != nil {
		return nil, false, err
	}
	if !db.views.begin(v) {
		return nil, false, errViewEnded
	}
	defer db.views.finish(v) // also after a panic
	v.reader.interrupted = func() bool { return v.revoked.Load() || ctx.Err() != nil }
	result, ok, err := v.query(client, payload)
	switch {
	case err == nil:
		return result, ok, nil
	case ctx.Err() != nil:
		return nil, false, ctx.Err()
	case v.revoked.Load():
		return nil, false, errViewEnded
	}
	return nil, false, db.readFailed(err)
}

func (v *queryView) query(client [32]byte, payload []byte) (result []byte, ok bool, err error) {
	if err := v.reader.follow(v.state); err != nil {
		return nil, false, err
	}
	a := &attempt{db: v.db, conn: v.reader.conn, version: v.version, state: v.state, lost: map[int]error{}}
	return a.query(a.unorderedRequest(client), payload)
}

// Release implements app.View.
func (v *queryView) Release() {
	p := &v.db.views
	p.mu.Lock()
	defer p.mu.Unlock()
	p.revoke(v)
}

// follow is useState for a connection that has not seen the changes since its last transaction.
func (r *reader) follow(s state) error {
	if _, h := r.tree(); h.get(atSchemaCookie) != r.cookie {
		r.dropCache(executing)
		r.catalog, r.cookie = nil, h.get(atSchemaCookie)
	}
	if r.catalog != nil && !r.catalog.recount(s.sizes) { // which keeps the compiled statements
		return errDamagedSizes
	}
	return r.useState(s)
}

// recount is decode for a catalog that has counts.
func (cat *catalog) recount(sizes []byte) bool {
	if bytes.Equal(cat.encode(), sizes) {
		return true
	}
	for _, t := range cat.tables {
		for _, col := range t.stored {
			col.values, col.largest = [sizeClasses]int64{}, 0
		}
	}
	cat.encoded = nil
	return cat.decode(sizes)
}

// reusable reports whether the reader still has its transaction, and has not panicked within SQLite.
func (r *reader) reusable() bool { return r.running == nil && r.inTransaction() }

// enable needs DB.mu as well.
func (p *viewPool) enable() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open == nil {
		p.open, p.ended = map[*queryView]struct{}{}, sync.NewCond(&p.mu)
	}
}

// enabled reports whether the replica uses views. The caller holds DB.mu, or runs a query on a view.
func (p *viewPool) enabled() bool { return p.ended != nil }

func (p *viewPool) takeReader(path string) (*reader, error) {
	p.mu.Lock()
	if last := len(p.idle) - 1; last >= 0 {
		defer p.mu.Unlock()
		r := p.idle[last]
		p.idle = p.idle[:last]
		return r, nil
	}
	p.mu.Unlock()
	c, err := connect(path, nil)
	return &reader{conn: c}, err
}

func (p *viewPool) add(v *queryView) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.open[v] = struct{}{}
}

// begin reports whether a query may run on the view. If so, finish must follow.
func (p *viewPool) begin(v *queryView) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if v.use != viewFree {
		return false
	}
	v.use = viewRunning
	return true
}

func (p *viewPool) finish(v *queryView) {
	p.mu.Lock()
	defer p.mu.Unlock()
	v.use, v.reader.interrupted = viewFree, nil
	if v.revoked.Load() || !v.reader.reusable() {
		p.revoke(v)
	}
}

// revoke ends a view at once, or interrupts its query. The caller holds p.mu.
func (p *viewPool) revoke(v *queryView) {
	v.revoked.Store(true)
	if v.use != viewFree {
		return
	}
	r := v.reader
	if r.reusable() && len(p.idle) < maxIdleReaders && r.exec("ROLLBACK") == nil {
		p.idle = append(p.idle, r)
	} else {
		r.close()
	}
	v.use = viewEnded
	delete(p.open, v)
	p.ended.Broadcast()
}

// revokeAll returns the number of views whose queries have yet to end.
func (p *viewPool) revokeAll() (running int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for v := range p.open {
		p.revoke(v)
	}
	return len(p.open)
}

// close ends all views, and closes all readers. The caller holds DB.mu, so no view opens meanwhile.
func (p *viewPool) close() {
	p.revokeAll()
	p.mu.Lock()
	defer p.mu.Unlock()
	for len(p.open) > 0 {
		p.ended.Wait()
	}
	for _, r := range p.idle {
		r.close()
	}
	p.idle = nil
}

// await marks the views that are open now.
func (p *viewPool) await() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for v := range p.open {
		v.awaited = true
	}
}

// awaiting reports whether a view that await has marked is still open.
func (p *viewPool) awaiting() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for v := range p.open {
		if v.awaited {
			return true
		}
	}
	return false
}
