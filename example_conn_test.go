package prime_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
)

// Query makes counter an app.Querier. Deliver returns the same for this payload, as that interface requires.
func (c *counter) Query(payload []byte) ([]byte, bool) {
	return strconv.AppendInt(nil, int64(c.total), 10), string(payload) == "total"
}

// The same code submits through a remote client and through an embedded replica. A query at another replica sees each
// update as soon as it has been acknowledged.
func ExampleReplica_Conn() {
	dir, err := os.MkdirTemp("", "prime-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	key := client.NewKey()
	settings := settingsFor(key)
	settings.AllowReplicaUpdates = true // like prime init --replicas-submit
	cluster, members := makeCluster(filepath.Join(dir, "cluster"), settings)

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
	remote, err := client.Dial(ctx, client.FromCluster(cluster, key))
	if err != nil {
		log.Fatal(err)
	}
	defer remote.Close()

	for _, conn := range []api.Conn{remote.Conn(), replicas[0].Conn()} {
		if _, err := conn.Submit(ctx, []byte("21")); err != nil {
			log.Fatal(err)
		}
		answer, err := replicas[3].Query(ctx, []byte("total"))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("total:", string(answer.Value))
	}
	// Output:
	// total: 21
	// total: 42
}
