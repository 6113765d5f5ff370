package app

// Querier is an Application that answers reads which are not ordered: those of client.Client.Query. Each replica asks
// its own application, and the client believes f+1 equal answers that are new enough.
type Querier interface {
	Application
	// Query answers from the state after the last record of the last Deliver, and changes nothing. ok is false if the
	// payload is no query: an update that writes, or nonsense.
	//
	// Deliver must return the same result for an update with this payload, whoever submits it and whenever, and must
	// not change what later queries and updates get: a client whose answers do not become equal while others write
	// submits its query as an update. From equal states, equal answers.
	//
	// It is called by the goroutine that calls Deliver, between batches, and only while the application follows the
	// stream. Records wait for it, so it should be quick. The payload is only valid during the call; the result is
	// copied when it returns, and reaches no client if it has more than 1 MiB. A panic counts as no query, and the
	// first is logged: who may only read cannot end a replica.
	Query(payload []byte) (result []byte, ok bool)
}
