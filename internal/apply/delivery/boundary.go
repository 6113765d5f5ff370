package delivery

import (
	"math"
	"math/bits"
	"time"
)

// A boundary of a period is an ordinal whose agreed timestamp is in a later period than that of its predecessor. The
// stream alone determines boundaries, so replicas that answer a query at the next one have equal states
// (docs/spec/reads.md). Each period is twice the one before.
const (
	shortestPeriod = 125 * time.Millisecond
	periodLevels   = 6
)

// levelOf returns the level of the longest period that does not exceed a duration, or of the shortest.
func levelOf(period time.Duration) int {
	return min(bits.Len64(uint64(period/shortestPeriod)|1), periodLevels) - 1
}

// boundaryLevels returns for how many levels an ordinal is a boundary. A previous timestamp of 0 is unknown.
func boundaryLevels(previous, now int64) (levels uint8) {
	for period := int64(shortestPeriod); previous != 0 && levels < periodLevels; period *= 2 {
		if now/period <= previous/period {
			break
		}
		levels++
	}
	return levels
}

// boundary is an ordinal with its boundaryLevels.
type boundary struct {
	ordinal uint64
	levels  uint8
}

// awaited has, for each level, the lowest ordinal at which a query accepts a boundary of that level or a higher one.
type awaited [periodLevels]uint64

// awaited returns the boundaries for which queries wait; nil if there are none.
func (qs *queries) awaited() *awaited {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	var lowest *awaited
	for _, l := range qs.turns {
		for level, list := range l.lists[:periodLevels] {
			if len(list) == 0 {
				continue
			}
			if lowest == nil {
				lowest = new(awaited)
				for i := range lowest {
					lowest[i] = math.MaxUint64
				}
			}
			for i := level; i < periodLevels; i++ {
				lowest[i] = min(lowest[i], list[0].From)
			}
		}
	}
	return lowest
}

// cut ends a batch at the first boundary for which a query waits.
func (w *awaited) cut(span []entry) []entry {
	if w == nil {
		return span
	}
	for i := range span {
		if e := &span[i]; e.levels > 0 && e.records[0].Ordinal >= w[e.levels-1] {
			return span[:i+1]
		}
	}
	return span
}

// viewpoint is the application's position between two batches.
type viewpoint struct {
	boundary
	quiet time.Duration // since that ordinal arrived; negative if a later one has
}

// serves reports whether the aligned queries of a level are answered here. Idle replicas have equal states, so they
// need no boundary.
func (p viewpoint) serves(level int) bool {
	return level < int(p.levels) || p.quiet >= shortestPeriod<<level
}

// viewpoint returns the position before the next batch. The caller holds the lock.
func (r *Records) viewpoint(now time.Duration) viewpoint {
	b := &r.backlog
	p := viewpoint{boundary{ordinal: b.taken.ordinal}, -1}
	if b.lastGiven.ordinal == p.ordinal {
		p.levels = b.lastGiven.levels
	}
	if p.ordinal == r.last {
		arrived := b.restored
		if r.oldest() <= r.last {
			arrived = r.entry(r.last).queued
		}
		p.quiet = max(0, now-arrived)
	}
	return p
}
