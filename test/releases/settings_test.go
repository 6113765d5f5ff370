package releases

import (
	"slices"
	"strings"
	"testing"
)

// TestRelease3DirectoryWithPingZero: release 3 ran every replica with suspect.ping = "0s", and its logs have recorded
// that. The current version starts from those directories, warns, replaces a dead leader, and recovers from a crash.
func TestRelease3DirectoryWithPingZero(t *testing.T) {
	for _, rules := range []string{"1", "5"} {
		t.Run("rules "+rules, func(t *testing.T) {
			c := newRelease3Cluster(t)
			c.Set("rules", rules)
			c.Set("ping", `"0s"`)
			c.start(release3, c.IDs...)
			client := c.client(release3, 4, 100)
			client.more(20)
			c.Stop(c.IDs...) // release 3 would not replace a leader that is being upgraded
			c.start(today, c.IDs...)
			c.Procs[4].WaitLines("a warning", func(lines []string) bool {
				return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, "suspect.ping") })
			})
			for _, id := range c.IDs[:2] { // the leader of view 1, and that of view 2
				c.Kill(id)
				client.more(20)
				c.start(today, id)
				c.reach(id, c.status(4).Ordinal)
			}
			c.check(client.end())
		})
	}
}
