// Package api defines [Conn], one interface for submitting updates and queries through an embedded replica, a follower
// or a remote client, with its results and errors. It links none of the three, so code that is written against it works
// with any of them. [Update.Do] submits an update, retries it safely, and returns its [Outcome].
// See docs/develop/go.md.
//
// The errors of the same name in the packages api, prime, client and follow match each other with errors.Is, and their
// OutcomeUnknownError types with errors.As. They are not aliases, which would change their messages and break a
// type switch that lists two of them.
package api

import "context"

// Conn submits updates and queries to a cluster. It is safe for concurrent use. It is returned by the Conn method of
// prime.Replica, follow.Follower and client.Client, and works until that value is closed.
//
// A replica's Conn submits with the replica's key, and trusts that replica. The other two submit with their own keys,
// and trust only results or records on which f+1 replicas agree. A follower answers queries from its own copy.
//
// Give each call a context with a deadline: without a quorum, a call may wait for as long as its context allows. Do not
// call a Conn from the application's Deliver or Query method, because the call would wait for that method to return.
type Conn interface {
	// Submit submits an update and waits for its result. If the error is an [*OutcomeUnknownError], the update may
	// still be executed: retry it with Resume, because another Submit could execute it twice.
	Submit(ctx context.Context, payload []byte) (Result, error)

	// Resume retries an update whose outcome is unknown, and executes it at most once. Pass the Seq of the error and
	// the original payload. After most errors of Resume, the outcome is still unknown; see [OutcomeOf].
	Resume(ctx context.Context, seq uint64, payload []byte) (Result, error)

	// Query is a linearizable read from an application that implements app.Querier: the answer reflects every update
	// that was acknowledged before the call. Retrying is always safe.
	Query(ctx context.Context, payload []byte) (Answer, error)
}

// Result is the outcome of an update.
type Result struct {
	Epoch   uint32 // epoch in which the update was ordered
	Ordinal uint64 // position in the total order
	Index   uint32 // position within the ordinal, from 1
	Seq     uint64 // the submitter's sequence number
	Value   []byte // the application's result, which the caller may modify
}

// Answer is the response to a query.
type Answer struct {
	Epoch   uint32 // epoch in which the query was answered
	Ordinal uint64 // the answer reflects the state after this ordinal or a later one
	Ordered bool   // a remote client submitted the query as an update, which was executed in the next ordinal
	Value   []byte // the application's answer, which the caller may modify
}
