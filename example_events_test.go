package prime_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

// A replica has no quorum until two of its three peers have started.
func ExampleReplica_Events() {
	dir, err := os.MkdirTemp("", "prime-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	_, members := makeCluster(filepath.Join(dir, "cluster"), settingsFor(client.NewKey()))
	start := func(m member) *prime.Replica {
		cfg, err := prime.LoadConfig(m.dir)
		if err != nil {
			log.Fatal(err)
		}
		cfg.Node.Storage.Mode = config.StorageEphemeral // this example needs no write-ahead log
		r, err := prime.Open(cfg, new(counter), prime.WithListeners(m.peers, m.clients))
		if err != nil {
			log.Fatal(err)
		}
		return r
	}

	r := start(members[0])
	for e := range r.Events(context.Background()) {
		switch e.Kind {
		case prime.EventEpoch:
			fmt.Printf("r%d runs in epoch %d\n", e.Replica, e.Epoch)
		case prime.EventQuorumLost:
			fmt.Println("no quorum")
			for _, m := range members[1:] {
				defer start(m).CloseNow()
			}
		case prime.EventQuorum:
			fmt.Println("quorum")
			r.CloseNow() // this ends the loop
		}
	}
	// Output:
	// r1 runs in epoch 1
	// no quorum
	// quorum
}
