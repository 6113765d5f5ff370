package mesh_test

import (
	"log"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/mesh"
)

// This program accepts and logs frames as replica 1 of the cluster in demo. Its peers must use the same options.
// prime.Open creates a replica's mesh itself.
func Example() {
	cfg, err := config.Load("demo/r1")
	if err != nil {
		log.Fatal(err)
	}
	options := mesh.Options{
		Self:      1,
		ClusterID: cfg.Cluster.ID,
		Key:       cfg.Key,
		Listen:    cfg.Cluster.Replicas[0].PeerAddress,
		MaxFrame:  func(transport.Class) int { return 64 << 10 },
	}
	for _, r := range cfg.Cluster.Replicas[1:] {
		options.Peers = append(options.Peers, mesh.Peer{ID: r.ID, Address: r.PeerAddress, PublicKey: r.PublicKey})
	}
	links, err := mesh.New(options)
	if err != nil {
		log.Fatal(err)
	}
	defer links.Close()
	err = links.Start(func(from int, _ transport.Class, frame []byte) { log.Printf("r%d: %q", from, frame) })
	if err != nil {
		log.Fatal(err)
	}
	select {}
}
