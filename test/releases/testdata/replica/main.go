// Command replica is a program as somebody wrote it for release 1, with nothing that release 1 does not have: a replica
// whose application returns each update, and prints it as prime watch --json does.
//
//	replica DIR                  the application has no snapshots
//	replica DIR own-transport    the same, with prime.WithTransport
//	replica DIR PERIOD OFFSET    it has: each but the first OFFSET is being written until PERIOD-1 more are due
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"syscall"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/mesh"
)

func main() {
	log.SetOutput(os.Stdout) // one file, so that no line is inside another
	var a app.Application = app.Func(printed)
	if len(os.Args) == 4 {
		period, err := strconv.Atoi(os.Args[2])
		if err != nil {
			log.Fatal(err)
		}
		offset, err := strconv.Atoi(os.Args[3])
		if err != nil {
			log.Fatal(err)
		}
		s := &slow{Application: a, period: period, offset: offset}
		s.next = sync.NewCond(&s.mu)
		a = s
	}
	if err := serve(os.Args[1], a, len(os.Args) == 3 && os.Args[2] == "own-transport"); err != nil {
		log.Fatal(err)
	}
}

// record is a line of prime watch --json.
type record struct {
	Epoch   uint32 `json:"epoch"`
	Ordinal uint64 `json:"ordinal"`
	Index   uint32 `json:"index"`
	Total   uint32 `json:"total"`
	Origin  int    `json:"origin"`
	Client  string `json:"client"`
	Seq     uint64 `json:"seq"`
	Time    int64  `json:"time"`
	Payload []byte `json:"payload"`
}

// printed prints an update, and returns it.
func printed(r app.Record) []byte {
	line := record{r.Epoch, r.Ordinal, r.Index, r.Total, r.Origin, hex.EncodeToString(r.Client[:]), r.Seq, r.Time,
		r.Payload}
	if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
		log.Fatal(err)
	}
	return r.Payload
}

// serve runs the replica until SIGTERM.
func serve(dir string, a app.Application, ownTransport bool) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	cfg, err := prime.LoadConfig(dir)
	if err != nil {
		return err
	}
	options := []prime.Option{prime.WithLogger(slog.Default())}
	if ownTransport {
		links, err := newTransport(cfg)
		if err != nil {
			return err
		}
		options = append(options, prime.WithTransport(links))
	}
	r, err := prime.Open(cfg, a, options...)
	if err != nil {
		return err
	}
	go func() {
		if r.Ready(ctx) == nil {
			fmt.Println("ready")
		}
	}()
	select {
	case <-r.Done():
	case <-ctx.Done():
	}
	if err := r.Err(); err != nil {
		return err
	}
	return r.Close()
}

// newTransport is a transport that also connects to replicas that use the built-in one.
func newTransport(cfg prime.Config) (transport.Transport, error) {
	c := cfg.Cluster
	o := mesh.Options{Self: cfg.Node.ID, ClusterID: c.ID, ConfigDigest: c.Digest(), Epoch: c.Epoch, Key: cfg.Key,
		Network: cfg.Node.Network, MaxFrame: func(transport.Class) int { return 1 << 20 }}
	o.Listen, _ = cfg.Listen()
	for _, r := range c.Replicas {
		o.Peers = append(o.Peers, mesh.Peer{ID: r.ID, Address: r.PeerAddress, PublicKey: r.PublicKey})
	}
	return mesh.New(o)
}

// slow is an application without a state whose snapshots take long.
type slow struct {
	app.Application
	period, offset int

	mu    sync.Mutex
	next  *sync.Cond
	taken int // snapshots
}

// Snapshot implements app.Snapshotter.
func (s *slow) Snapshot() (app.Snapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.taken++
	s.next.Broadcast()
	return &snapshot{s, s.taken}, nil
}

// Restore implements app.Snapshotter.
func (s *slow) Restore(from io.Reader) error {
	_, err := io.Copy(io.Discard, from)
	return err
}

// snapshot is one of an application that is slow.
type snapshot struct {
	of     *slow
	number int
}

// WriteTo implements app.Snapshot.
func (s *snapshot) WriteTo(io.Writer) (int64, error) {
	s.of.mu.Lock()
	defer s.of.mu.Unlock()
	for s.number > s.of.offset && s.of.taken < s.number+s.of.period-1 { // those that are due meanwhile are not written
		s.of.next.Wait()
	}
	return 0, nil
}

// Release implements app.Snapshot.
func (s *snapshot) Release() {}
