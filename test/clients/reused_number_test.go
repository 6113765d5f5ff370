package clients

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/primetest"
)

func TestResumeComparesThePayload(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for name, connect := range map[string]func(*cluster) api.Conn{
		"client":  func(c *cluster) api.Conn { return c.dial(2, 0).Conn() },
		"replica": func(c *cluster) api.Conn { return c.Replica(1).Conn() },
	} {
		run(t, name, func(t *testing.T, c *cluster) {
			conn, payload := connect(c), make([]byte, 16<<10)
			other := append(bytes.Clone(payload[1:]), 1)
			first, err := conn.Submit(t.Context(), payload)
			c.must(err)
			check := func(when string) {
				<-time.After(2 * time.Second) // all replicas have the result, and the client knows the limit
				if r, err := conn.Resume(t.Context(), first.Seq, other); !errors.Is(err, api.ErrSessionExpired) {
					t.Errorf("another payload %s: %+v, %v; want ErrSessionExpired", when, r, err)
				}
				if r, err := conn.Resume(t.Context(), first.Seq, payload); err != nil || r.Ordinal != first.Ordinal {
					t.Errorf("the original payload %s: %+v, %v; want %+v", when, r, err, first)
				}
			}
			check("within the size limit")
			c.Reconfigure(config.Edits{Settings: []string{"limits.update_bytes=8192"}})
			check("above the size limit")
		}, primetest.WithReplicasSubmit())
	}
}
