package config_test

import (
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

// Create the data directories of a cluster, as prime init does, and load one of them.
func Example() {
	dir, err := os.MkdirTemp("", "prime-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	cluster := config.Cluster{Name: "example", F: 1, Limits: config.DefaultLimits()}
	cluster.Clients = append(cluster.Clients, client.PublicKey(client.NewKey())) // client.CreateKey also stores the key
	for id := 1; id <= 4; id++ {
		cluster.Replicas = append(cluster.Replicas, config.Replica{
			ID:            id,
			PeerAddress:   fmt.Sprintf("192.0.2.%d:7100", id),
			ClientAddress: fmt.Sprintf("192.0.2.%d:7101", id),
		})
	}
	_, err = config.Create(filepath.Join(dir, "cluster"), cluster, config.LAN())
	if err != nil {
		log.Fatal(err)
	}

	cfg, err := config.Load(filepath.Join(dir, "cluster", "r2"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(len(cfg.Cluster.Replicas), "replicas, updates of up to", cfg.Cluster.Limits.UpdateBytes, "bytes")
	fmt.Println("secure:", cfg.Cluster.IsSecure())
	// Output:
	// 4 replicas, updates of up to 65536 bytes
	// secure: true
}
