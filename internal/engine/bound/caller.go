package bound

import "time"

// The Go client's default retry interval, as the specification publishes it. Like the protocol's timers, it is repeated
// here so that a longer interval in the client fails the checkers.
const (
	minRetry, maxRetry = 2 * time.Second, 20 * time.Second
	retryRoundTrips    = 20
	homeGrace          = 2 * time.Second // added for the home replica
)

// Caller returns the bound for a call of a Go client with default settings, from Submit to its result.
//
// replica is the replica's bound, with the term of each event during the call. Admission may add a tenth of it.
// roundTrip is the client's longest round-trip time to a correct replica. faultyHomes is the number of faulty or
// unavailable replicas that get the update before a stable one does. Each can hold it for one retry interval, and home
// for homeGrace more. The updates of that time can delay admission at the next replica for as long again.
func Caller(replica, roundTrip time.Duration, faultyHomes int) time.Duration {
	retry := min(max(minRetry, retryRoundTrips*roundTrip), maxRetry)
	held := time.Duration(faultyHomes)*retry + time.Duration(min(faultyHomes, 1))*homeGrace
	return replica + replica/10 + roundTrip + 2*held
}
