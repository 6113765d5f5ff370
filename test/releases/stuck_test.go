package releases

import (
	"maps"
	"slices"
	"testing"
)

// stuck is a way in which logs of release 1 were never shortened again.
type stuck struct {
	name      string
	snapshots map[int][]string // PERIOD and OFFSET of the program replica
	settings  map[string]string
	away      bool // r3 falls, so that there is no quorum
}

// TestStuckLogs: where logs of release 1 were never shortened again, so that nothing more was ordered, today's program
// goes on. Everything that was acknowledged is there, and the logs are shortened.
func TestStuckLogs(t *testing.T) {
	quick := map[int][]string{1: {"1", "0"}, 2: {"1", "0"}, 3: {"1", "0"}}
	small := map[string]string{"max_bytes": `"16MiB"`, "ordinal_window": "16", "checkpoint_ordinals": "16"}
	for _, s := range []stuck{
		// Every second checkpoint is skipped, not the same by r1 and r3, and r4 is away: none becomes stable.
		{name: "no stable checkpoint", settings: small,
			snapshots: map[int][]string{1: {"2", "0"}, 2: {"1", "0"}, 3: {"2", "1"}}},
		// Every third one is made, and an image of the core was written at every ninth.
		{name: "no checkpoint with an image", settings: small,
			snapshots: map[int][]string{1: {"3", "0"}, 2: {"3", "0"}, 3: {"3", "0"}}},
		// What two replicas measure while they wait for a third fills the log. Days of that become seconds here.
		{name: "no quorum for long", away: true, snapshots: quick, settings: map[string]string{"max_bytes": `"16MiB"`,
			"ordinal_window": "4", "checkpoint_ordinals": "8", "ping": `"2ms"`, "check": `"1ms"`}},
	} {
		t.Run(s.name, func(t *testing.T) {
			if !every() {
				t.Skip(onlyEvery)
			}
			c := newCluster(t, release1)
			c.program, c.more = []string{"replica"}, s.snapshots
			c.application("echo")
			for name, value := range s.settings {
				c.Set(name, value)
			}
			c.start(release1, 1, 2, 3)
			client := c.client(release1, 4, 10_000)
			client.more(50)
			if s.away {
				c.Kill(3)
			}
			c.someone("log is full", "the log is half full, and a replica has sent more than its share")
			c.Kill(slices.Collect(maps.Keys(c.Procs))...)
			begins := c.logBegins(1)
			c.more = quick
			c.Set("max_bytes", `"96MiB"`) // as a replica whose log was full has said
			c.start(today, 1, 2, 3)
			client.more(50)
			for c.logBegins(1) == begins {
				client.more(50)
			}
			c.check(client.end())
		})
	}
}
