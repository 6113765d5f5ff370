package schedule

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

const (
	// congestedShare is the part of a link's share that requests keep on a congested uplink. It must exceed the load
	// for which the latency bound is published.
	congestedShare = 0.55

	congestionRecovery = 15 * time.Second       // in which the limit rises to the whole share, and then ends
	congestionReport   = 200 * time.Millisecond // how long a link's report counts
)

// RequestRate records whether the link's path is congested, and returns the bytes per second that frames that yield
// may use; 0 is no limit. The limit leaves space for traffic that is not paced, such as replies to clients. It takes
// reports of most links, which faulty peers alone cannot cause. All links get the same limit, because a peer that
// receives requests later than the others needs reconciliation.
func (s *Scheduler) RequestRate(now clock.Instant, congested bool) int {
	u := s.uplink
	if u == nil {
		return 0
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if congested {
		u.reportCongestion(now, s.account)
	}
	if now >= u.recovered {
		return 0
	}
	left := u.recovered.Sub(now).Seconds() / congestionRecovery.Seconds()
	return int(u.share * (1 - left*(1-congestedShare)))
}

func (u *Uplink) reportCongestion(now clock.Instant, link int) {
	u.congested[link] = now.Add(congestionReport)
	reports := 0
	for _, until := range u.congested {
		if now < until {
			reports++
		}
	}
	if links := len(u.congested) - 1; 2*reports > links {
		u.recovered = now.Add(congestionRecovery)
	}
}
