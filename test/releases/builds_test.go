package releases

import (
	"fmt"
	"testing"
)

// paces are those of other builds of today's program.
var paces = []pace{
	{
		{"internal/core", "slice"}:                   "5",
		{"internal/core", "statusEvery"}:             "200 * time.Millisecond",
		{"internal/core/preorder", "Eager"}:          "3",
		{"internal/core/preorder", "coalescingWait"}: "7 * time.Millisecond",
	},
	{
		{"internal/core", "slice"}:                   "64",
		{"internal/core", "statusEvery"}:             "900 * time.Millisecond",
		{"internal/core/preorder", "Eager"}:          "40",
		{"internal/core/preorder", "coalescingWait"}: "300 * time.Microsecond",
	},
}

// TestOtherBuilds: a log goes on with every build, whatever that calls the types of its core and however it paces
// itself. All replicas are killed under load again and again, and start with another build each time. Nothing that was
// acknowledged is lost or executed twice, and all replicas have one stream.
func TestOtherBuilds(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	var builds []*release
	for i, p := range paces {
		if i > 0 && !every() { // each build takes a minute
			break
		}
		overlay, err := otherCore(t.TempDir(), fmt.Sprint("OfBuild", i+1), p)
		if err != nil {
			t.Fatal(err)
		}
		b := &release{name: fmt.Sprint("build ", i+1), flags: []string{"-overlay", overlay}}
		b.need(t) // before there is load
		builds = append(builds, b)
	}
	for _, snapshots := range []bool{true, false} {
		t.Run(fmt.Sprintf("snapshots=%t", snapshots), func(t *testing.T) {
			c := newCluster(t, today)
			if !snapshots {
				c.program = []string{"replica"}
				c.application("echo")
			}
			c.Set("checkpoint_ordinals", "64")
			c.Set("history_bytes", `"16MiB"`) // the smallest safe value
			c.start(today, c.IDs...)
			client := c.client(today, 4, 30_000)
			client.more(150)
			for begins := c.logBegins(1); snapshots && c.logBegins(1) == begins; { // so that nobody can begin at 1
				client.more(50)
			}
			for _, b := range append(builds, today) {
				c.Kill(c.IDs...)
				c.start(b, c.IDs...)
				client.more(150)
			}
			all := client.end()
			c.check(all)
			t.Logf("%d updates were acknowledged and are there", len(all))
		})
	}
}
