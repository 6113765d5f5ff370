package sqlite

import "time"

// A tick takes about two ordinals, each with writes to every replica's log and database. With advanceTick, an idle
// cluster orders fewer ordinals per hour than the default limits.checkpoint_ordinals. A shorter interval would cause
// additional checkpoints, which read the whole database.
const (
	advanceTick = 4 * time.Second
	clockTick   = 10 * time.Second
)

// fillTick lets an idle cluster convert at the rate of fillPerSecond, without more work in one ordinal.
const fillTick = time.Second

// TickInterval keeps the agreed time current in an idle cluster, for Rules.Advance and for the date functions in
// queries. It is 4 seconds with Advance, and 10 seconds without. While a large database converts its rows for
// incremental snapshots, it is 1 second. prime.WithTick overrides it.
func (db *DB) TickInterval() time.Duration {
	db.report.mu.Lock()
	defer db.report.mu.Unlock()
	if db.report.conversion.Total > 0 {
		return fillTick
	}
	if db.rules.Advance != nil {
		return advanceTick
	}
	return clockTick
}
