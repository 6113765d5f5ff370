package delivery

import (
	"fmt"

	"github.com/primebft/prime/api"
)

// CheckQuery refuses a local query that exceeds the cluster's limit for updates, as a remote client does.
func CheckQuery(payload []byte, limit int) error {
	if len(payload) > limit {
		return fmt.Errorf("%w: a query of %d bytes; the cluster's limit is %d", api.ErrOversized, len(payload), limit)
	}
	return nil
}

// Final reports whether repeating the query would not help.
func (a Answer) Final() bool {
	return a.Outcome != NotYet && a.Outcome != Crowded && a.Outcome != Unmigrated
}

// Public converts a final answer to what the Query method of a replica or follower returns.
func (a Answer) Public(epoch uint32) (api.Answer, error) {
	switch a.Outcome {
	case Answered:
		return api.Answer{Epoch: epoch, Ordinal: a.AsOf, Value: a.Result}, nil
	case NoQuery:
		return api.Answer{}, api.ErrNoQuery
	case Panicked:
		return api.Answer{}, api.ErrQueryFailed
	}
	return api.Answer{}, fmt.Errorf("%w: the application has no Query method; implement app.Querier",
		api.ErrQueriesUnsupported)
}
