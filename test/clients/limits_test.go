package clients

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

// raiseLimit doubles limits.update_bytes, and returns a payload that only the new limit allows.
func raiseLimit(c *cluster) []byte {
	old := c.Config().Limits.UpdateBytes
	c.Reconfigure(config.Edits{Settings: []string{fmt.Sprint("limits.update_bytes=", 2*old)}})
	return make([]byte, old+1)
}

// The program has filled in client.Config from settings of its own, among them the cluster's former limit.
func TestWrittenConfigAfterARaisedLimit(t *testing.T) {
	run(t, "written", func(t *testing.T, c *cluster) {
		from := client.FromCluster(c.Config(), c.ClientKey())
		large := raiseLimit(c)
		for limit, want := range map[int]error{from.UpdateBytes: client.ErrOversized, 0: nil} {
			conn, err := client.Dial(t.Context(), client.Config{Cluster: from.Cluster, Epoch: from.Epoch, F: from.F,
				Replicas: from.Replicas, Key: from.Key, SignedUpdates: from.SignedUpdates, UpdateBytes: limit})
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			if _, err = conn.Submit(t.Context(), large); !errors.Is(err, want) {
				t.Errorf("with UpdateBytes = %d: %v, want %v", limit, err, want)
			}
			if want != nil {
				_, queried := conn.Query(t.Context(), large)
				if text := fmt.Sprint(err, queried); strings.Count(text, "Config.UpdateBytes") != 2 {
					t.Errorf("the errors do not name the program's setting: %s", text)
				}
			}
		}
	})
}

func TestOutdatedConfigAfterARaisedLimit(t *testing.T) {
	run(t, "outdated", func(t *testing.T, c *cluster) {
		cfg := client.FromCluster(c.Config(), c.ClientKey())
		large := raiseLimit(c)
		conn, err := client.Dial(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Submit(t.Context(), large); err != nil {
			t.Error(err)
		}
		_, err = conn.Submit(t.Context(), make([]byte, 2*len(large)))
		if !strings.Contains(fmt.Sprint(err), fmt.Sprint("the cluster's limit is ", 2*cfg.UpdateBytes)) {
			t.Error(err)
		}
	}, withoutClaims) // with claims, Dial itself usually waits for the new epoch
}
