package reads

import (
	"testing"

	"github.com/primebft/prime/client"
)

// TestPausedHomeReplica runs a client with default timers and a follower beside a frozen process. Package test/clients
// checks how long they take.
func TestPausedHomeReplica(t *testing.T) {
	if testing.Short() {
		t.Skip("starts processes")
	}
	c := start(t, 1, 0, nil)
	cfg := client.FromCluster(c.Config, c.ClientKeys[0])
	cfg.Home = 1
	conn, r := must(client.Dial(within(t), cfg)), newReader(t, c, "")
	defer conn.Close()
	must(increment(within(t), conn))
	if err := c.Replica(1).Pause(); err != nil {
		t.Fatal(err)
	}
	for range 99 {
		must(increment(within(t), conn))
	}
	if count := must(r.read(within(t))); count != 100 {
		t.Errorf("100 updates were executed %d times", count)
	}
}
