package prime_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"log"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

// counter is an application that adds up numbers.
type counter struct{ total int }

// Deliver is called with the same records in the same order at every replica.
func (c *counter) Deliver(batch []app.Record) [][]byte {
	results := make([][]byte, len(batch))
	for i, record := range batch {
		if !record.Update() {
			continue
		}
		if n, err := strconv.Atoi(string(record.Payload)); err == nil {
			c.total += n
		}
		results[i] = strconv.AppendInt(nil, int64(c.total), 10)
	}
	return results
}

// A program embeds a replica by loading and opening a data directory from prime init or prime join. This example runs
// four replicas in one process.
func Example() {
	dir, err := os.MkdirTemp("", "prime-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	key := client.NewKey()
	cluster, members := makeCluster(filepath.Join(dir, "cluster"), settingsFor(key))

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var replicas []*prime.Replica
	for _, m := range members {
		cfg, err := prime.LoadConfig(m.dir)
		if err != nil {
			log.Fatal(err)
		}
		r, err := prime.Open(cfg, new(counter), prime.WithListeners(m.peers, m.clients))
		if err != nil {
			log.Fatal(err)
		}
		defer r.CloseNow()
		replicas = append(replicas, r)
	}

	// The client signs its updates, and accepts a result when f+1 replicas agree on it.
	c, err := client.Dial(ctx, client.FromCluster(cluster, key))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	for _, number := range []string{"1", "20", "300"} {
		result, err := c.Submit(ctx, []byte(number))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("total:", string(result.Value))
	}

	// The fourth replica has the same stream.
	seen := 0
	for record, err := range replicas[3].Watch(ctx, 1) {
		if err != nil {
			log.Fatal(err)
		}
		if record.Update() {
			fmt.Printf("update: %s\n", record.Payload)
			seen++
		}
		if seen == 3 {
			break
		}
	}
	// Output:
	// total: 1
	// total: 21
	// total: 321
	// update: 1
	// update: 20
	// update: 300
}

// member is the data directory of one replica, and the sockets on which it will listen.
type member struct {
	dir            string
	peers, clients net.Listener
}

// settingsFor returns the settings of four replicas and one client.
func settingsFor(clientKey ed25519.PrivateKey) config.Cluster {
	return config.Cluster{Name: "example", F: 1, Limits: config.PresetLocal.Limits(4),
		Clients: [][32]byte{client.PublicKey(clientKey)}}
}

// makeCluster does what `prime init` does, for four replicas on free ports of the loopback interface.
func makeCluster(dir string, c config.Cluster) (config.Cluster, []member) {
	var members []member
	for id := 1; id <= 4; id++ {
		m := member{dir: filepath.Join(dir, fmt.Sprint("r", id)), peers: listen(), clients: listen()}
		members = append(members, m)
		c.Replicas = append(c.Replicas,
			config.Replica{ID: id, PeerAddress: m.peers.Addr().String(), ClientAddress: m.clients.Addr().String()})
	}
	c, err := config.Create(dir, c, config.Local())
	if err != nil {
		log.Fatal(err)
	}
	return c, members
}

// listen opens a socket on a free port. A replica with fixed addresses needs neither this nor WithListeners.
func listen() net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	return l
}
