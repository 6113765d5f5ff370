package releases

import (
	"path/filepath"
	"testing"
)

// TestClients: a client of the latest release works with a new cluster of today.
func TestClients(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, today)
	c.start(today, c.all...)
	client := c.client(latest, 4, 100)
	client.more(100)
	c.check(client.end())
}

// TestSocketApplications: applications of the latest release run at the sockets of today's replicas.
func TestSocketApplications(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, today)
	c.application("socket")
	c.start(today, c.all...)
	for _, id := range c.all {
		folder := c.folder(id)
		spawn(t, latest.program(t, "app-socket"), filepath.Join(folder, "app.sock"), filepath.Join(folder, "words"))
	}
	client := c.client(latest, 4, 100)
	client.more(100)
	c.check(client.end())
}

// TestEmbeddedReplicas: a replica that is embedded in a program of the latest release runs beside today's replicas,
// and continues when that program is rebuilt.
func TestEmbeddedReplicas(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, latest)
	c.application("echo")
	c.start(today, c.all[1:]...)
	c.program = []string{"replica"}
	c.start(latest, 1)
	client := c.client(latest, 4, 100)
	client.more(100)
	c.stop(1)
	c.start(today, 1)
	client.more(100)
	c.check(client.end())
}
