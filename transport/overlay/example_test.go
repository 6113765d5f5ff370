package overlay_test

import (
	"context"
	"fmt"
	"log"

	"github.com/primebft/prime/transport/overlay"
	"github.com/primebft/prime/transport/overlay/daemon"
)

// This program runs the overlay node in net/n1, a directory from prime topology make, and prints its status.
func Example() {
	ready := func(node *overlay.Node) { fmt.Printf("%+v\n", node.Status()) }
	log.Fatal(daemon.Run(context.Background(), daemon.Options{Dir: "net/n1", Ready: ready}))
}
