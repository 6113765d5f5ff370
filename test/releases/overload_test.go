package releases

import "testing"

// TestReleasedClientWaitsForAdmission: a client of release 5 has many seconds of work in flight. The replicas admit
// only a part of it at a time, but no update fails.
func TestReleasedClientWaitsForAdmission(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, today)
	c.start(today, c.all...)
	c.changeSettings("limits.origin_rate=32KiB")
	c.waitForEpoch(2)
	client := &submitter{spawn(t, release5.program(t, "client"), c.export(c.dir, release5), "1000", "1000", "no-retry"), t}
	client.more(500)
	c.check(client.end())
}
