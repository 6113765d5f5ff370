package clients

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/client"
)

// shareOf keeps 100 updates outstanding for some rounds, and returns the percentage that one replica has introduced.
func shareOf(t *testing.T, conn *client.Client, id, rounds int) int {
	var count atomic.Int64
	var callers sync.WaitGroup
	for range 100 {
		callers.Go(func() {
			for range rounds {
				if r, err := conn.Submit(t.Context(), make([]byte, 300)); err != nil {
					t.Error(err)
				} else if int(r.Value[0]) == id {
					count.Add(1)
				}
			}
		})
	}
	callers.Wait()
	return int(count.Load()) / rounds
}

func TestBusyClientLeavesASlowHome(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, "r3", func(t *testing.T, c *cluster) {
		conn := c.dial(3, 0)
		healthy := shareOf(t, conn, 3, 10)
		holds(16*ms, 1)(c, 3) // no update is late, so only trials can move the client
		shareOf(t, conn, 3, 30)
		slow := shareOf(t, conn, 3, 10)
		if t.Logf("r3 introduces %d %% while healthy, and %d %% while slow", healthy, slow); healthy < 95 || slow > 5 {
			t.Error("want at least 95 %, and then at most 5 %")
		}
	})
}
