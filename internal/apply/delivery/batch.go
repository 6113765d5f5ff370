package delivery

import (
	"iter"
	"time"

	"github.com/primebft/prime/app"
)

// All results of a batch are in memory at once, and their size is not known in advance. A live batch has only updates
// that were in flight together, but a replay could fill one with updates that were first executed one at a time. It
// therefore gets smaller batches. Live traffic keeps the larger ones, which save a database many commits.
const (
	replayRecords = 128
	// largeResults is the mean size in bytes of a batch's results above which the backlog is treated as a replay.
	largeResults = 16 << 10
	// clockSkew is how far the time of a live record may be in the future. The age of a later one is unknown.
	clockSkew = time.Second
	// longPause is the time between two batches after which the backlog is treated as a replay. The application may have
	// been down or blocked, or its host cut off.
	longPause = 3 * time.Second
)

// beginReplay selects small batches for all records that have been ordered so far.
func (a *Adapter) beginReplay() { a.replayUntil = a.o.Clock.UnixNano() }

// paused reports whether the last batch began a long time ago.
func (a *Adapter) paused() bool { return a.o.Clock.Now()-a.batchBegan > longPause }

// recordLimit returns the most records of a batch that begins with the given one. A single ordinal may have more.
func (a *Adapter) recordLimit(first *app.Record) int {
	if first.Time <= a.replayUntil || first.Time > a.o.Clock.UnixNano()+int64(clockSkew) || a.paused() {
		return replayRecords
	}
	return batchRecords
}

// batches divides records between ordinals, according to recordLimit.
func (a *Adapter) batches(records []app.Record) iter.Seq[[]app.Record] {
	return func(yield func([]app.Record) bool) {
		for len(records) > 0 {
			end, limit := 0, a.recordLimit(&records[0])
			for i := 1; i <= len(records) && (i <= limit || end == 0); i++ {
				if i == len(records) || records[i].Ordinal != records[i-1].Ordinal {
					end = i
				}
			}
			if !yield(records[:end:end]) {
				return
			}
			records = records[end:]
		}
	}
}

func areLarge(results [][]byte) bool {
	var size int64
	for _, r := range results {
		size += int64(len(r))
	}
	return size > int64(len(results))*largeResults
}
