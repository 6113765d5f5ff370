package sqlite

import "time"

// A tick takes about two ordinals, each with writes to every replica's log and database. With advanceTick, an idle
// cluster orders fewer ordinals per hour than the default limits.checkpoint_ordinals. A shorter interval would cause
// additional checkpoints, which read the whole database.
const (
	advanceTick = 4 * time.Second
	clockTick   = 10 * time.Second
)

// TickInterval keeps the agreed time current in an idle cluster, for Rules.Advance and for the date functions in
// queries. It is 4 seconds with Advance, and 10 seconds without. prime.WithTick overrides it.
func (db *DB) TickInterval() time.Duration {
	if db.rules.Advance != nil {
		return advanceTick
	}
	return clockTick
}
