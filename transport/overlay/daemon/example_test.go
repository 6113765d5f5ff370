package daemon_test

import (
	"context"
	"log"
	"os"
	"os/signal"

	"github.com/primebft/prime/transport/overlay/daemon"
)

// This program runs the overlay node in net/n1, a directory from prime topology make, until it is interrupted.
func Example() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := daemon.Run(ctx, daemon.Options{Dir: "net/n1"}); err != nil {
		log.Print(err)
	}
}
