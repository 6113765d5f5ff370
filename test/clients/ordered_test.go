package clients

import (
	"bytes"
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

// TestSubmitOrdered: each fault strikes the client's home while a batch is in flight.
//
//make:test-long
//make:test-virtual slow_port
func TestSubmitOrdered(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	attack := func(name string) func(*cluster) { return func(c *cluster) { c.Attack(2, name) } }
	change := func(setting string) func(*cluster) {
		return func(c *cluster) { c.Reconfigure(config.Edits{Settings: []string{setting}}) }
	}
	for name, fault := range map[string]func(*cluster){
		"none":          func(*cluster) {},
		"killed":        func(c *cluster) { c.Kill(2) },
		"alter-batches": attack("alter-batches"),
		"equivocate":    attack("equivocate"),
		"replay":        attack("replay"),
		"mute":          attack("mute"),
		"slow port": func(c *cluster) {
			c.breakPort(2, portFault{hold: func() time.Duration { return 300 * time.Millisecond }})
		},
		"lower limit": change("limits.update_bytes=8192"),
	} {
		run(t, name, func(t *testing.T, c *cluster) {
			payloads := make([][]byte, 2000)
			for i := range payloads {
				payloads[i] = fmt.Append(nil, i)
			}
			payloads[100] = bytes.Repeat([]byte{1}, c.Config().Limits.UpdateBytes)
			var last client.Result
			ordinals, started, done := 0, make(chan struct{}), make(chan error)
			conn := c.dial(2, 0)
			go func() {
				done <- conn.SubmitOrdered(t.Context(), payloads, func(i int, r client.Result, err error) {
					ordinal := cmp.Or(cmp.Compare(r.Epoch, last.Epoch), cmp.Compare(r.Ordinal, last.Ordinal))
					if err != nil || cmp.Or(ordinal, cmp.Compare(r.Index, last.Index)) <= 0 {
						t.Errorf("update %d: %+v after %+v: %v", i, r, last, err)
					}
					if ordinals, last = ordinals+ordinal, r; i == 200 {
						close(started)
					}
				})
			}()
			<-started
			<-time.After(linkDelay)
			fault(c)
			c.must(<-done)
			if t.Logf("%d ordinals", ordinals); ordinals > 200 {
				t.Error("want at most 200")
			}
		})
	}
}
