// Command mapped runs a replica of the stored clusters whose application is an app.NewMap. The result of an update is
// the number of updates so far. The program fails if one was executed twice.
//
//	mapped DIR
package main

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"
	"strings"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
)

// once is appended to a payload's value at each execution, as in the program that wrote the stored clusters.
var once = strings.Repeat("\xff\x00", 100)

func apply(state map[string]string, r app.Record) []byte {
	state[string(r.Payload)] += once
	for payload, value := range state {
		if value != once {
			log.Fatalf("%q was executed %d times", payload, strings.Count(value, once))
		}
	}
	return fmt.Append(nil, len(state))
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	r := must(prime.Open(must(prime.LoadConfig(os.Args[1])), app.NewMap(apply, nil), prime.WithLogger(slog.Default())))
	must(0, r.Ready(context.Background()))
	fmt.Println("ready")
	<-r.Done()
	log.Fatal(r.Err())
}
