package gateway

import "time"

const (
	// staleAfter is the Go client's default retry interval. The caller of an older result may have given up.
	staleAfter = 2 * time.Second
	// retriedStaleAfter replaces it after a retry, and is the Go client's default timeout.
	retriedStaleAfter = 30 * time.Second
	// A retry counts only between these ages of the result. An earlier request may be the first copy. By latestRetry,
	// the Go client's retries have reached f+1 replicas if f is at most 2. These send the old results in time, and the
	// other replicas can still answer new calls that have short deadlines.
	earliestRetry, latestRetry = staleAfter / 2, 6 * staleAfter
	// recentPerStale is how many bytes of recent results may overtake the stale ones for each byte of those.
	recentPerStale = 4
	// A connection is saturated if its queue has hardly shrunk in each of saturatedPeriods consecutive periods. One
	// burst does not cause that.
	sharePeriod, saturatedPeriods = 2 * staleAfter, 2
)

// resultShares divides a connection between stale and recent results, because the replica cannot know whether the
// caller of a stale one still waits. The zero value is for a queue without stale results.
//
//   - While the queue shrinks, as after a burst, stale results get a fifth, so that new calls succeed.
//   - While the connection is saturated, they get half. Callers that call again at once always use the share of recent
//     results, and would otherwise make the remaining callers wait five times as long as in the order of arrival.
type resultShares struct {
	lead          int       // the bytes by which recent results are ahead of their share
	periodEnd     time.Time // zero before the first period
	arrived, sent int       // bytes in this period
	fullPeriods   int       // rises with each period in which nine tenths of the sent bytes arrived, and else falls
}

func (s *resultShares) staleIsNext() bool { return s.lead > 0 }

// noteSent records a result that leaves the queue.
func (s *resultShares) noteSent(size int, stale bool, now time.Time) {
	if !now.Before(s.periodEnd) {
		if s.sent > 0 && s.arrived >= s.sent/10*9 {
			s.fullPeriods = min(s.fullPeriods+1, saturatedPeriods+1) // one uneven period does not end a saturation
		} else {
			s.fullPeriods = max(s.fullPeriods-1, 0)
		}
		s.periodEnd, s.arrived, s.sent = now.Add(sharePeriod), 0, 0
	}
	s.sent += size
	switch {
	case !stale:
		s.lead += size
	case !s.staleIsNext(): // no recent result could be sent
	case s.fullPeriods >= saturatedPeriods:
		s.lead -= size
	default:
		s.lead -= recentPerStale * size
	}
}
