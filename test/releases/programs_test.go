package releases

import (
	"path/filepath"
	"testing"
)

// TestClientsOfLatestRelease is TestClients for the latest release.
func TestClientsOfLatestRelease(t *testing.T) { testClients(t, latest) }

func testClients(t *testing.T, old *release) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, today)
	c.start(today, c.all...)
	client := c.client(old, 4, 100)
	client.more(100)
	c.check(client.end())
}

// TestSocketApplicationsOfLatestRelease is TestSocketApplications for the latest release.
func TestSocketApplicationsOfLatestRelease(t *testing.T) { testSocketApplications(t, latest) }

func testSocketApplications(t *testing.T, old *release) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, today)
	c.application("socket")
	c.start(today, c.all...)
	for _, id := range c.all {
		folder := c.folder(id)
		spawn(t, old.program(t, "app-socket"), filepath.Join(folder, "app.sock"), filepath.Join(folder, "words"))
	}
	client := c.client(old, 4, 100)
	client.more(100)
	c.check(client.end())
}

// TestEmbeddedReplicasOfLatestRelease is TestEmbeddedReplicas for the latest release.
func TestEmbeddedReplicasOfLatestRelease(t *testing.T) { testEmbeddedReplicas(t, latest) }

func testEmbeddedReplicas(t *testing.T, old *release) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, old)
	c.application("echo")
	c.start(today, c.all[1:]...)
	c.program = []string{"replica"}
	c.start(old, 1)
	client := c.client(old, 4, 100)
	client.more(100)
	c.stop(1)
	c.start(today, 1)
	client.more(100)
	c.check(client.end())
}
