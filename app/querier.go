package app

// Querier is an Application that answers the unordered reads of client.Client.Query. Each replica asks its own
// application, and the client accepts f+1 equal answers that are recent enough.
type Querier interface {
	Application
	// Query answers from the state after the last Deliver, deterministically and without modifying it. ok is false if
	// the payload is not a query, for example if it is a write or malformed. ok must depend only on the payload,
	// because a confirmed query may be ordered later, in another state, and must not become a write there.
	//
	// If concurrent writes keep the answers from matching, the client submits the query as an update. Deliver must
	// therefore return the same result as Query for this payload, regardless of the client and the time, and without
	// affecting later queries or updates. For answers that depend on the client, see [CallerQuerier].
	//
	// Query is called between batches by the goroutine that calls Deliver, and only while the application is following
	// the stream. It delays delivery, so implement [Viewer] if it can be slow. The payload is valid only during the
	// call. The result is copied, and is not sent if it exceeds 1 MiB. A panic fails only the query, with
	// api.ErrQueryFailed, so that a reader cannot stop a replica; the first panic is logged.
	Query(payload []byte) (result []byte, ok bool)
}

// CallerQuerier is an Application whose answers depend on the caller. It replaces [Querier]: Query is never called.
//
// The cluster's clients may query such an application as well as its readers, so QueryFrom must check what the key may
// see. Replicas, readers and backups still have the whole state. remote.Serve refuses a CallerQuerier.
//
// In a running cluster, let the answers depend on the caller only from a new application version on. Until then,
// QueryFrom must show nothing that clients could not get with an update.
type CallerQuerier interface {
	Application
	// QueryFrom is [Querier]'s Query for the authenticated Ed25519 public key of the caller. The Query method of a
	// replica or follower passes the key with which that submits.
	//
	// For the same payload, Deliver must return the result that QueryFrom returns for the record's Client.
	QueryFrom(client [32]byte, payload []byte) (result []byte, ok bool)
}
