package sqlite

import "time"

// The WAL starts again only at a moment without readers, which overlapping views never leave, however short they are.
// A drain creates that moment after each quarter of DB.maxWAL. Updates never wait for it.

// drainPatience is how long a drain waits for interrupted queries, whose Go code may ignore the interruption.
const drainPatience = time.Second

type drainPhase uint8

const (
	drainNone    drainPhase = iota
	drainWaiting            // for the views that were open at its start; new ones still open
	drainEnding             // the other views have been interrupted; from here on, none opens
	drainCopying
)

// drain is guarded by DB.mu.
type drain struct {
	phase  drainPhase
	from   int32     // pages of the WAL when the last drain began or failed
	failed bool      // since the WAL last started again, so something other than a view holds it
	ending time.Time // the start of drainEnding
	copy   task      // of drainCopying
}

// viewsHoldWAL reports whether views, and not another program, may explain a large WAL.
func (db *DB) viewsHoldWAL() bool { return db.views.enabled() && !db.wal.drain.failed }

// drainViews takes the next steps of a drain, if one is due. It never waits.
func (db *DB) drainViews() error {
	if !db.views.enabled() {
		return nil
	}
	if err := db.finishCopy(); err != nil {
		return err
	}
	d, pages := &db.wal.drain, db.conn.walPages
	switch {
	case pages < d.from:
		*d = drain{}
		return nil
	case db.snapshotHoldsWAL(), db.trial != nil && !db.trial.done.ended(): // no drain can succeed yet
		d.phase = min(d.phase, drainWaiting)
		return nil
	}
	if d.phase == drainNone && pages-d.from >= db.maxWAL/4 {
		d.phase, d.from = drainWaiting, pages
		db.views.await()
	}
	if d.phase == drainWaiting && (!db.views.awaiting() || pages-d.from >= db.maxWAL/4*3) {
		d.phase, d.ending = drainEnding, time.Now()
	}
	switch d.phase {
	case drainEnding:
		running := db.views.revokeAll()
		if running > 0 && time.Since(d.ending) >= drainPatience {
			*d = drain{from: pages, failed: true}
		} else if running == 0 && db.copy == nil { // an earlier copy may have stopped at a view
			db.startCopy()
			d.phase, d.copy = drainCopying, db.copy
		}
	case drainCopying:
		if db.copy != d.copy {
			*d = drain{from: pages, failed: true}
		}
	}
	return nil
}

func (db *DB) snapshotHoldsWAL() bool { return db.copy != nil && db.copy != db.copier }
