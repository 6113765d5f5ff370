package memory_test

import (
	"fmt"
	"log"

	"github.com/primebft/prime/internal/lab/transport/memory"
	"github.com/primebft/prime/transport"
)

// A frame that is sent during a partition arrives after the link is healed.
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
	network.Cut(1, 2)
	a.Send(2, transport.Frame{Class: transport.Bounded, Source: 1, Bytes: []byte("hello")})
	network.Heal(1, 2)
	fmt.Println(<-received)
	// Output: r1: hello
}
