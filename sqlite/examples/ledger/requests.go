package main

import (
	"database/sql"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/sqlite"
)

// A request is a JSON object with one field, whose name selects the handler and whose value is the argument.
var (
	updates = map[string]handler{"pay": handle(pay), "import": handle(importOrders)}
	queries = map[string]handler{"balance": handle(balance), "payment": handle(showPayment), "events": handle(events)}
)

type handler func(tx *sqlite.Tx, client [32]byte, argument []byte) ([]byte, error)

func execute(tx *sqlite.Tx, r app.Record) ([]byte, error) {
	h, argument := route(updates, r.Payload)
	if h == nil {
		return nil, refuse("invalid request")
	}
	return h(tx, r.Client, argument)
}

func query(tx *sqlite.Tx, client [32]byte, payload []byte) (result []byte, ok bool, err error) {
	h, argument := route(queries, payload)
	if h == nil {
		return nil, false, nil
	}
	result, err = h(tx, client, argument)
	return result, true, err
}

// route returns a nil handler if the payload is not a request for one of the handlers.
func route(handlers map[string]handler, payload []byte) (handler, []byte) {
	var request map[string]jsontext.Value
	if json.Unmarshal(payload, &request) == nil && len(request) == 1 {
		for name, argument := range request {
			return handlers[name], argument
		}
	}
	return nil, nil
}

// handle adds authorization and JSON to a function. The member is determined by the caller's key, never by the payload.
// Duplicate and unknown fields are refused, so that the request in a receipt has only one meaning.
func handle[A, R any](f func(tx *sqlite.Tx, member string, argument A) (R, error)) handler {
	return func(tx *sqlite.Tx, client [32]byte, text []byte) ([]byte, error) {
		var member string
		err := tx.QueryRow("SELECT name FROM members WHERE key = ?", client).Scan(&member)
		if errors.Is(err, sql.ErrNoRows) {
			return nil, refuse("the key belongs to no member")
		}
		if err != nil {
			return nil, err
		}
		var argument A
		if json.Unmarshal(text, &argument, json.RejectUnknownMembers(true)) != nil {
			return nil, refuse("invalid argument") // the parser's message can differ between replicas
		}
		result, err := f(tx, member, argument)
		if err != nil {
			return nil, err
		}
		return json.Marshal(result, json.Deterministic(true))
	}
}

// refuse returns an error that undoes the request, and gives it the result {"error": MESSAGE}.
func refuse(format string, args ...any) error {
	result, err := json.Marshal(map[string]string{"error": fmt.Sprintf(format, args...)})
	if err != nil {
		return err
	}
	return sqlite.Reject(result)
}
