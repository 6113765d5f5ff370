package replica

import (
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// statuses is what clients are told of the outcomes of queries.
var statuses = [...]clientwire.Status{
	delivery.Answered:   clientwire.Answered,
	delivery.NoQuery:    clientwire.NoQuery,
	delivery.Panicked:   clientwire.QueryFailed,
	delivery.NotYet:     clientwire.NotYet,
	delivery.Crowded:    clientwire.Busy,
	delivery.NoQuerier:  clientwire.NoQuerier,
	delivery.Unmigrated: clientwire.NotYet,
}

// Query implements gateway.Backend.
func (b backend) Query(client wire.ClientID, q clientwire.Query, then func(clientwire.Answer)) {
	query := delivery.Query{Key: client, Caller: client, From: q.AtLeast, Payload: q.Payload, Period: q.Period}
	views := b.node.UsesViews()
	b.node.Query(query, func(mark uint64, marked bool, a delivery.Answer) {
		then(clientwire.Answer{Marked: marked, Mark: mark, AsOf: a.AsOf, Status: statuses[a.Outcome], Result: a.Result,
			Views: views})
	})
}
