package emulate_test

import (
	"fmt"
	"log"
	"time"

	"github.com/primebft/prime/internal/lab/transport/emulate"
	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/lab/transport/memory"
	"github.com/primebft/prime/transport"
)

// Delay all frames from replica 1 by 20 ms. For a replica, call Wrap from prime.WithWrappedTransport.
func Example() {
	network := memory.NewNetwork(2)
	profile := wan.Profile{Link: wan.Link{Delay: 20 * time.Millisecond}}
	a, err := emulate.Wrap(network.Endpoint(1), profile, emulate.Options{Self: 1, Replicas: 2})
	if err != nil {
		log.Fatal(err)
	}
	b := network.Endpoint(2)
	received := make(chan string, 1)
	handle := func(from int, _ transport.Class, frame []byte) { received <- fmt.Sprintf("r%d: %s", from, frame) }
	for _, t := range []transport.Transport{a, b} {
		if err := t.Start(handle); err != nil {
			log.Fatal(err)
		}
		defer t.Close()
	}
	a.Send(2, transport.Frame{Class: transport.Bounded, Source: 1, Bytes: []byte("hello")})
	fmt.Println(<-received)
	// Output: r1: hello
}
