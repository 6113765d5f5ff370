package remote_test

import (
	"context"
	"fmt"
	"log"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
)

// This program is the application of the replica in demo/r1, which must run with app.kind = "socket".
func Example() {
	updates := 0
	counter := app.Func(func(app.Record) []byte {
		updates++
		return fmt.Append(nil, updates)
	})
	log.Fatal(remote.Serve(context.Background(), "demo/r1/app.sock", counter, remote.Options{}))
}
