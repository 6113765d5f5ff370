package api_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
)

// This program writes and reads through a client. The Conn of a replica or a follower works in the same way.
func ExampleConn() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	cfg, err := client.Load("cluster.toml", "client.key")
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.Dial(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	conn := c.Conn()
	if _, err := conn.Submit(ctx, []byte("put color blue")); err != nil {
		log.Fatal(err)
	}
	answer, err := conn.Query(ctx, []byte("get color"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", answer.Value)
}

// An error of package client, prime or follow can be handled with the names in package api.
func ExampleOutcomeUnknownError() {
	var err error = &client.OutcomeUnknownError{Seq: 7, Cause: client.ErrClosed} // as Submit returns it
	if unknown, ok := errors.AsType[*api.OutcomeUnknownError](err); ok {
		fmt.Println("resume update", unknown.Seq)
	}
	fmt.Println("closed:", errors.Is(err, api.ErrClosed))
	// Output:
	// resume update 7
	// closed: true
}
