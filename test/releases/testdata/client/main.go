// Command client is a program as somebody wrote it for release 1, with nothing that release 1 does not have. It submits
// updates until its standard input ends, and prints each that was acknowledged as a line of JSON.
//
//	client CLUSTER.toml UPDATES-AT-ONCE BYTES-OF-EACH [KEY]
package main

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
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
		log.Fatal("usage: client CLUSTER.toml UPDATES-AT-ONCE BYTES-OF-EACH [KEY]")
	}
	cfg, err := configure(os.Args[1], os.Args[4:])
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
	if err := load(cfg, atOnce, size); err != nil {
		log.Fatal(err)
	}
}

// configure is replaced in load.go.
var configure = fromCluster

func fromCluster(clusterFile string, keyFiles []string) (client.Config, error) {
	cluster, err := config.LoadCluster(clusterFile)
	if err != nil {
		return client.Config{}, err
	}
	key, err := loadKey(keyFiles)
	if err != nil {
		return client.Config{}, err
	}
	return client.FromCluster(cluster, key), nil
}

// load submits until standard input ends.
func load(cfg client.Config, atOnce, size int) error {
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

// loadKey reads the first of some PEM files. Without one, it generates a key.
func loadKey(files []string) (ed25519.PrivateKey, error) {
	if len(files) == 0 {
		_, key, err := ed25519.GenerateKey(nil)
		return key, err
	}
	text, err := os.ReadFile(files[0])
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(text)
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	return key.(ed25519.PrivateKey), nil
}

// submit submits an update until a replica takes it.
func submit(c *client.Client, payload string) client.Result {
	for {
		r, err := c.Submit(context.Background(), []byte(payload))
		if err == nil {
			return r
		}
		if !errors.Is(err, client.ErrOverloaded) {
			log.Fatal(err)
		}
	}
}
