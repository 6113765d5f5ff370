// Command follower follows a cluster of examples/app-socket. It prints its progress as a line of JSON after each
// linearizable read, until it is killed.
//
//	follower CLUSTER.toml KEY
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"io"
	"log"
	"os"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/follow"
)

// words has the same snapshots as examples/app-socket, so that the follower can compare them with checkpoints.
type words struct {
	After app.Position
	Count map[string]int
}

func (w *words) Deliver(batch []app.Record) [][]byte {
	for _, r := range batch {
		if w.After = r.Position(); r.Update() {
			w.Count[string(r.Payload)]++
		}
	}
	return make([][]byte, len(batch))
}

func (w *words) Snapshot() (app.Snapshot, error) {
	text, err := json.Marshal(w)
	return app.Bytes(text), err
}

func (w *words) Restore(from io.Reader) error {
	*w = words{}
	return json.NewDecoder(from).Decode(w)
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: follower CLUSTER.toml KEY")
	}
	log.Fatal(run(context.Background(), os.Args[1], os.Args[2]))
}

func run(ctx context.Context, clusterFile, keyFile string) error {
	cfg, err := follow.Load(clusterFile, keyFile)
	if err != nil {
		return err
	}
	cfg.DataDir = clusterFile + ".follower"
	f, err := follow.Open(ctx, cfg, &words{Count: map[string]int{}})
	if err != nil {
		return err
	}
	defer f.Close()
	for out := json.NewEncoder(os.Stdout); ; {
		if err := f.Barrier(ctx); err != nil {
			return err
		}
		s := f.Status()
		if err := out.Encode(map[string]any{"epoch": s.Cluster.Epoch, "ordinal": s.Applied, "verified": s.Verified,
			"stream_digest": hex.EncodeToString(s.Digest[:])}); err != nil {
			return err
		}
		if err := f.Wait(ctx, s.Applied+1); err != nil {
			return err
		}
	}
}
