package releases

import (
	"path/filepath"
	"testing"
)

// TestClients: a client of the latest release works with a new cluster of today.
func TestClients(t *testing.T) {
	c := newCluster(t, today)
	c.start(today, c.IDs...)
	client := c.client(latest, 4, 100)
	client.more(100)
	c.check(client.end())
}

// TestSocketApplications: applications of the latest release run at the sockets of today's replicas.
func TestSocketApplications(t *testing.T) {
	c := newCluster(t, today)
	c.application("socket")
	c.start(today, c.IDs...)
	for _, id := range c.IDs {
		folder := c.DirOf(id)
		spawn(t, latest.program(t, "app-socket"), filepath.Join(folder, "app.sock"), filepath.Join(folder, "words"))
	}
	client := c.client(latest, 4, 100)
	client.more(100)
	c.check(client.end())
}

// TestEmbeddedReplicas: a replica that is embedded in a program of the latest release runs beside today's replicas,
// and continues when that program is rebuilt.
func TestEmbeddedReplicas(t *testing.T) {
	c := newCluster(t, latest)
	c.application("echo")
	c.start(today, c.IDs[1:]...)
	c.program = []string{"replica"}
	c.start(latest, 1)
	client := c.client(latest, 4, 100)
	client.more(100)
	c.Stop(1)
	c.start(today, 1)
	client.more(100)
	c.check(client.end())
}
