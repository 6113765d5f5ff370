package testcluster

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/control"
)

// WaitConnected waits until a client is connected to a replica. Before that, it would send its updates elsewhere.
func WaitConnected(ctx context.Context, conn *client.Client, id int) error {
	return wait.Poll(ctx, func() error {
		for _, s := range conn.Replicas() {
			if s.ID == id && s.Connected {
				return nil
			}
		}
		return fmt.Errorf("the client is not connected to r%d: %+v", id, conn.Replicas())
	})
}

// OriginOf waits until the replica that runs in a data directory has executed an update, and returns the ID of the
// replica that introduced the update.
func OriginOf(ctx context.Context, dir string, result client.Result) (origin int, err error) {
	conn, err := control.Dial(ctx, dir)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	found := errors.New("found")
	err = conn.Follow(ctx, result.Ordinal, func(records []app.Record) error {
		for _, r := range records {
			if r.Ordinal == result.Ordinal && r.Index == result.Index {
				origin = r.Origin
				return found
			}
		}
		return nil
	})
	if errors.Is(err, found) {
		return origin, nil
	}
	return 0, fmt.Errorf("update %d.%d is not in the stream of %s: %v", result.Ordinal, result.Index, dir, err)
}

// SubmitAt submits an update through the replica that runs in a data directory, and waits until that replica has
// executed it. The client may fail over, so origin is not always id.
func SubmitAt(ctx context.Context, dir string, id int, key ed25519.PrivateKey, payload []byte) (origin int, err error) {
	cluster, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
	if err != nil {
		return 0, err
	}
	cfg := client.FromCluster(cluster, key)
	cfg.Home, cfg.Log = id, slog.New(slog.DiscardHandler)
	conn, err := client.Dial(ctx, cfg)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	if err := WaitConnected(ctx, conn, id); err != nil {
		return 0, err
	}
	result, err := conn.Submit(ctx, payload, client.Via(id))
	if err != nil {
		return 0, err
	}
	return OriginOf(ctx, dir, result)
}
