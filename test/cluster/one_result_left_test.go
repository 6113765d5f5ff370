package cluster

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// resumeEcho has no state, and returns each payload.
type resumeEcho struct{ app.Func }

func (resumeEcho) Snapshot() (app.Snapshot, error) { return app.Bytes([]byte("none")), nil }

func (resumeEcho) Restore(from io.Reader) error {
	_, err := io.Copy(io.Discard, from)
	return err
}

func resumeCluster(t *testing.T) *primetest.Cluster[resumeEcho] {
	return primetest.New(t, func(int, string) (resumeEcho, error) {
		return resumeEcho{func(r app.Record) []byte { return r.Payload }}, nil
	}, primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.Auth = config.AuthReplica }))
}

// If f+1 replicas say that an update was executed, and too few have its result, Resume has to end with ErrResultLost.
func TestResumeWhenOneReplicaHasTheResult(t *testing.T) {
	skipIfShort(t)
	for name, restarted := range map[string][]int{"none has it": {1, 2, 3, 4}, "one has it": {2, 3, 4}} {
		vtime.Run(t, name, func(t *testing.T) {
			c := resumeCluster(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			key := c.ClientKey()
			cfg := client.FromCluster(c.Config(), key)
			cfg.Retry = 100 * time.Millisecond
			conn, err := client.Dial(ctx, cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			first, err := conn.Submit(ctx, []byte("pay"))
			if err != nil {
				t.Fatal(err)
			}
			c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=60000"}}) // so that no restart replays it
			for _, id := range restarted {
				c.Restart(id)
				c.WaitConverged()
			}
			ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			p, err := conn.Resume(ctx, first.Seq, []byte("pay"))
			if err == nil {
				_, err = p.Result()
			}
			if !errors.Is(err, client.ErrResultLost) {
				t.Errorf("all replicas run and know that the update was executed: %v", err)
			}
		})
	}
}
