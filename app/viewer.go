package app

import (
	"context"
	"errors"
)

// Viewer lets queries run on views of the state, concurrently with updates and with each other. It is optional for a
// [Querier], a [CallerQuerier], or a [Database] that answers queries. Replicas use it from protocol version 9 on.
// Clients then never submit a query as an update, so a slow query delays no update.
type Viewer interface {
	// OffersViews reports whether the replica may use views. It is called once, with the application that the replica
	// runs, or with the Database that was given to [Durable].
	//
	// Return outer == the receiver. A type that embeds the receiver inherits View, which would bypass that type's own
	// Query and any access check in it.
	OffersViews(outer any) bool
	// View captures the state after the last Deliver. It is called between batches by the goroutine that calls
	// Deliver, so it must be fast. An error other than [ErrNoView] and [ErrViewLater] fails the waiting query at this
	// replica.
	View() (View, error)
}

// View is an immutable state of an application. One goroutine at a time uses it, concurrently with Deliver, snapshots
// and other views. The replica releases all views before it restores or clears the state, and before it stops.
type View interface {
	// QueryFrom returns what the application's Query or QueryFrom would have returned when the view was captured. It
	// must return soon after ctx is done, which is after a minute at the latest. An error is local to this replica, and
	// never becomes an answer: report a cancellation or an I/O error as err, not in result or ok.
	QueryFrom(ctx context.Context, client [32]byte, payload []byte) (result []byte, ok bool, err error)
	// Release frees the view. It is called once, by any goroutine, when no QueryFrom is running.
	Release()
}

// Errors of [Viewer]'s View method.
var (
	// ErrNoView makes the replica answer the waiting queries between batches this time, with Query or QueryFrom.
	ErrNoView = errors.New("no view of this state")
	// ErrViewLater keeps the queries waiting. The replica calls View again after 10 ms.
	ErrViewLater = errors.New("no view yet")
)
