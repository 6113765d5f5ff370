package numbering

import (
	"slices"
	"time"
)

// maxSkew is how far the local clock may be from the replicas' time, in microseconds, to count as the present.
const maxSkew = uint64(time.Second / time.Microsecond)

// ClusterTime summarizes the times that the replicas have reported, in microseconds. The zero value has no reports.
type ClusterTime struct {
	reached uint64 // a correct replica has reached this time; 0 with fewer than f+1 reports
	latest  uint64 // no report is later
	// reliable says that 2f+1 replicas, or all, have reported. Byzantine replicas can otherwise make reached too early.
	reliable bool
}

// NewClusterTime takes the present time of each replica, or 0 if it has reported none. It sorts times.
func NewClusterTime(times []uint64, f int) ClusterTime {
	slices.Sort(times)
	n := len(times)
	return ClusterTime{reached: times[n-(f+1)], latest: times[n-1], reliable: times[max(0, n-(2*f+1))] != 0}
}

func (t ClusterTime) known() bool { return t.reached != 0 }

// Present returns the time after which to claim a block, or 0 with too few reports. It prefers the local clock, because
// the replicas' time depends on which of them have reported, and can thus fall between two dials. reliable is false if
// Byzantine replicas may have chosen the result.
func (t ClusterTime) Present(clock time.Time) (present uint64, reliable bool) {
	local := micros(clock)
	if t.known() && max(t.reached, local)-min(t.reached, local) <= maxSkew {
		return local, true
	}
	return t.reached, t.reliable
}

// micros returns the number that corresponds to a calendar time.
func micros(clock time.Time) uint64 { return uint64(max(0, clock.UnixMicro())) }
