// Command client is a program as somebody wrote it for release 1, with nothing that release 1 does not have. It submits
// updates until its standard input ends, and prints each that was acknowledged as a line of JSON.
//
//	client CLUSTER.toml UPDATES-AT-ONCE BYTES-OF-EACH [no-retry]
package main

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

// acknowledged is an update with its result.
type acknowledged struct {
	Ordinal uint64 `json:"ordinal"`
	Index   uint32 `json:"index"`
	Payload string `json:"payload"`
	Value   []byte `json:"value"`
	At      int64  `json:"at"` // Unix microseconds
}

func main() {
	if len(os.Args) < 4 {
		log.Fatal("usage: client CLUSTER.toml UPDATES-AT-ONCE BYTES-OF-EACH")
	}
	cluster, err := config.LoadCluster(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	atOnce, err := strconv.Atoi(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	size, err := strconv.Atoi(os.Args[3])
	if err != nil {
		log.Fatal(err)
	}
	if err := load(cluster, atOnce, size); err != nil {
		log.Fatal(err)
	}
}

// load submits until standard input ends.
func load(cluster config.Cluster, atOnce, size int) error {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	cfg := client.FromCluster(cluster, key)
	cfg.Timeout = time.Hour // whoever started this program knows how long it may take
	c, err := client.Dial(context.Background(), cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	enough, end := context.WithCancel(context.Background())
	go func() {
		defer end()
		_, _ = io.Copy(io.Discard, os.Stdin)
	}()
	var workers sync.WaitGroup
	var printing sync.Mutex
	out := json.NewEncoder(os.Stdout)
	for worker := range atOnce {
		workers.Go(func() {
			for n := 1; enough.Err() == nil; n++ {
				payload := fmt.Sprintf("%d.%d ", worker+1, n)
				payload += strings.Repeat("x", max(0, size-len(payload)))
				r := submit(c, payload)
				printing.Lock()
				if err := out.Encode(acknowledged{r.Ordinal, r.Index, payload, r.Value, time.Now().UnixMicro()}); err != nil {
					log.Fatal(err)
				}
				printing.Unlock()
			}
		})
	}
	workers.Wait()
	return nil
}

// submit submits an update until a replica takes it.
func submit(c *client.Client, payload string) client.Result {
	for {
		r, err := c.Submit(context.Background(), []byte(payload))
		if err == nil {
			return r
		}
		if !errors.Is(err, client.ErrOverloaded) || len(os.Args) > 4 {
			log.Fatal(err)
		}
	}
}
