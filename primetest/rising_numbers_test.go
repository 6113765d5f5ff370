package primetest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// Release 5 documents that the numbers of a restarted client are higher than its previous ones. This application uses
// that to ignore a delayed command. One client uses the key at a time, as in the README's submit function, and all
// clocks are correct. Rules 7 are the control.
func TestNumbersRiseAcrossDials(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	newest := func(int, string) (app.Application, error) {
		var last uint64
		return app.Func(func(r app.Record) []byte {
			if r.Seq < last {
				return []byte("stale")
			}
			last = r.Seq
			return []byte("ok")
		}), nil
	}
	for _, rules := range []int{7, config.NewestRules} {
		network := vtime.NewNetwork()
		network.Latency = 10 * time.Microsecond // several commands then fit into the time of one block of numbers
		test := func(t *testing.T) {
			c := primetest.New(t, newest, primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.Rules = rules }))
			const commands = 100
			key, stale := c.ClientKey(), 0
			for range commands {
				conn := dialAs(t, c.Config(), key)
				result, err := conn.Submit(t.Context(), []byte("set"))
				conn.Close()
				if err != nil {
					t.Fatal(err)
				}
				if string(result.Value) != "ok" {
					stale++
				}
			}
			if stale > 0 {
				t.Errorf("%d of %d commands had a lower number than one that had completed before", stale, commands)
			}
		}
		t.Run(fmt.Sprint("rules", rules), func(t *testing.T) { vtime.TestOn(t, network, test) })
	}
}
