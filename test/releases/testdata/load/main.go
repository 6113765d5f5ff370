// Command load runs a closed loop of 300-byte updates through the Go client of the release that it is built with. After
// a warm-up, it prints the updates per second, and the CPU time per update in microseconds of itself and the given
// processes. It needs Linux.
//
//	load CLUSTER.toml CLIENTS OUTSTANDING UPDATES PID...
package main

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func number(text string) int64 { return must(strconv.ParseInt(text, 10, 64)) }

// cpu returns the CPU time so far, in microseconds.
func cpu() (sum int64) {
	for _, pid := range append(os.Args[5:], "self") {
		fields := strings.Fields(string(must(os.ReadFile("/proc/" + pid + "/stat"))))
		sum += (number(fields[13]) + number(fields[14])) * 10_000
	}
	return sum
}

func main() {
	cluster, updates := must(config.LoadCluster(os.Args[1])), number(os.Args[4])
	var clients []*client.Client
	for i := range number(os.Args[2]) {
		cfg := client.FromCluster(cluster, ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32d", i)))
		cfg.Home = 1 + int(i)%len(cluster.Replicas)
		clients = append(clients, must(client.Dial(context.Background(), cfg)))
	}
	var done atomic.Int64
	warm, mark := updates/3, make(chan time.Time)
	for _, c := range clients {
		for range number(os.Args[3]) {
			go func() {
				for payload := make([]byte, 300); ; {
					result, err := c.Submit(context.Background(), payload)
					if errors.Is(err, client.ErrOverloaded) {
						continue
					}
					must(result, err)
					if n := done.Add(1); n == warm || n == warm+updates {
						mark <- time.Now()
					}
				}
			}()
		}
	}
	began := <-mark
	before := cpu()
	took := (<-mark).Sub(began)
	fmt.Println(float64(updates)/took.Seconds(), float64(cpu()-before)/float64(updates))
}
