package app_test

import (
	"fmt"

	"github.com/primebft/prime/app"
)

// An application can be tested without a cluster, by delivering records to it.
func Example() {
	total := 0
	counter := app.Func(func(r app.Record) []byte {
		total += len(r.Payload)
		return fmt.Append(nil, total)
	})

	client := [32]byte{1}
	results := counter.Deliver([]app.Record{
		{Ordinal: 1, Index: 1, Total: 1, Origin: 2, Client: client, Seq: 1, Payload: []byte("abc")},
		{Ordinal: 2, Index: 1, Total: 1}, // a no-op, which Func skips
		{Ordinal: 3, Index: 1, Total: 1, Origin: 2, Client: client, Seq: 2, Payload: []byte("de")},
	})
	fmt.Printf("%q\n", results)
	// Output: ["3" "" "5"]
}
