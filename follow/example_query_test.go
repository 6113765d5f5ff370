package follow_test

import (
	"context"
	"fmt"
	"log"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/follow"
)

// counter counts the updates "add". It needs no lock, because one goroutine calls Deliver and Query.
type counter struct{ total int }

func (c *counter) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		if string(r.Payload) == "add" {
			c.total++
		}
		return fmt.Append(nil, c.total)
	}).Deliver(batch)
}

func (c *counter) Query(payload []byte) ([]byte, bool) {
	return fmt.Append(nil, c.total), string(payload) == "get"
}

// This program reads from its own copy of the state of a running cluster.
func ExampleFollower_Query() {
	cfg, err := follow.Load("cluster.toml", "reader.key")
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	f, err := follow.Open(ctx, cfg, new(counter))
	if err != nil {
		log.Fatal(err)
	}
	defer f.Close()

	answer, err := f.Query(ctx, []byte("get"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s at ordinal %d\n", answer.Value, answer.Ordinal)
	if err := f.Wait(ctx, answer.Ordinal+1); err != nil {
		log.Fatal(err)
	}
	fmt.Println("the cluster has ordered more")
}
