package clients

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

// A client restarts with a clock that repeats, as on a device without a battery or in a restored virtual machine.
// Its new update gets the number of an old one. It fails, and is executed when it is submitted again.
func TestRepeatedClockGivesNoResultOfAnotherUpdate(t *testing.T) {
	run(t, "stored result", func(t *testing.T, c *cluster) {
		cfg := client.FromCluster(c.Config(), client.NewKey())
		restart := time.Now().Add(5 * time.Second)

		// Virtual time cannot be set back, so Resume gives the first run the number of a clock that is 5 s fast.
		first, err := client.Dial(t.Context(), cfg)
		c.must(err)
		old, err := first.Conn().Resume(t.Context(), uint64(restart.UnixMicro())+1, []byte("close breaker"))
		c.must(errors.Join(err, first.Close()))

		<-time.After(time.Until(restart))
		second, err := client.Dial(t.Context(), cfg)
		c.must(err)
		defer second.Close()
		if r, err := second.Submit(t.Context(), []byte("open breaker")); !errors.Is(err, client.ErrSessionExpired) {
			t.Errorf("under the number of %+v: %+v, %v; want ErrSessionExpired", old, r, err)
		}
		if r, err := second.Submit(t.Context(), []byte("open breaker")); err != nil || r.Ordinal <= old.Ordinal {
			t.Errorf("submitted again: %+v, %v; want an ordinal above %d", r, err, old.Ordinal)
		}
	})
}

func TestResumeComparesThePayload(t *testing.T) {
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
		})
	}
}
