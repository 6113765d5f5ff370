package monitor

import (
	"fmt"
	"slices"
)

// Condition summarizes a replica's health. Its values appear in JSON and in metrics, and never change.
type Condition string

// The conditions. A replica is ready only if it is OK.
const (
	OK          Condition = "ok"
	Busy        Condition = "busy"        // it votes, but changes its view, has a backlog or checks a replay
	Stalled     Condition = "stalled"     // it has no local fault, but no quorum, or the cluster executes nothing
	Unavailable Condition = "unavailable" // it is starting, stopping or catching up
	Unhealthy   Condition = "unhealthy"   // it has a local fault
)

// Conditions lists all conditions by rising severity.
var Conditions = []Condition{OK, Busy, Stalled, Unavailable, Unhealthy}

// Down reports whether the replica uses up one of the failures that the cluster tolerates.
func (c Condition) Down() bool { return c == Unavailable || c == Unhealthy }

// Health is the assessment of a replica.
type Health struct {
	Condition Condition `json:"condition"`
	Reasons   []string  `json:"reasons"` // why the replica is not ready; never nil
	Live      bool      `json:"live"`    // false if a supervisor should restart the replica
	// MayFail is how many more replicas may fail before ordering stops, as far as this one knows; -1 without a quorum.
	MayFail int `json:"may_fail"`
}

// Add records a reason, and keeps the more severe condition.
func (h *Health) Add(c Condition, format string, args ...any) {
	if slices.Index(Conditions, c) > slices.Index(Conditions, h.Condition) {
		h.Condition = c
	}
	h.Reasons = append(h.Reasons, fmt.Sprintf(format, args...))
}

// MayFailText formats Health.MayFail.
func MayFailText(count int) string {
	switch {
	case count < 0:
		return "too few replicas are available for a quorum"
	case count == 0:
		return "no more replicas may fail"
	case count == 1:
		return "1 more replica may fail"
	}
	return fmt.Sprintf("%d more replicas may fail", count)
}
