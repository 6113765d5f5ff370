package transport_test

import (
	"fmt"
	"log"

	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/memory"
)

// Replica 1 sends a frame to replica 2.
func Example() {
	network := memory.NewNetwork(2)
	a, b := network.Endpoint(1), network.Endpoint(2)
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
