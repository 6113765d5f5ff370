package releases

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// TestMigrationInMixedCluster raises the application version under load, while two replicas run the latest release. The
// others try the migration, whichever release the command is of.
func TestMigrationInMixedCluster(t *testing.T) {
	for name, command := range map[string]*release{"latest": latest, "today": today} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, latest)
			c.application("embedded")
			c.kind, c.program = "sql", sqlProgram
			c.start(latest, c.IDs...)
			for _, id := range []int{1, 2} {
				c.Stop(id)
				c.start(today, id)
			}
			today.prime(t, "status", "--dir", c.Dir, "--wait", "--timeout", patience.String())
			l := c.startLoad(latest)
			l.more()
			out := command.run(t, "prime", "change", "--dir", c.Dir, "--operator-key", c.OperatorKey(), "--yes", "--json",
				"application_version=1")
			result := proctest.Decode[struct {
				Outcome string
				PauseS  float64 `json:"pause_s"`
			}](t, out.Must())
			shown := strings.Contains(out.Err, "the migration will pause updates for about")
			if want := command == today; result.Outcome != "running" || shown != want || (result.PauseS > 0) != want {
				t.Errorf("prime change: %s", out)
			}
			l.more()
			acknowledged := l.end()
			for _, id := range c.IDs {
				tried := slices.ContainsFunc(c.Procs[id].Lines(), func(line string) bool {
					return strings.Contains(line, "the trial of a migration has succeeded")
				})
				if migrated := len(c.checkRows(id, acknowledged)["audit"]) > 0; !migrated || tried != (id <= 2) {
					t.Errorf("r%d has tried the migration: %t, and has run it: %t", id, tried, migrated)
				}
			}
			c.checkDatabaseShown()
		})
	}
}

func (c *replicas) checkDatabaseShown() {
	c.t.Helper()
	shown := regexp.MustCompile(`version 1, schema 1, database of [\d.]+ [KM]iB\n`)
	for _, dir := range []string{c.Dir, c.DirOf(1)} {
		if text := c.Status(dir); !shown.MatchString(text) {
			c.t.Errorf("the status of %s lacks the database:\n%s", dir, text)
		}
	}
	text := c.Status(c.DirOf(1), "--json")
	a := proctest.Decode[struct {
		Application struct {
			Version  int
			Database struct{ Schema, Bytes int }
		}
	}](c.t, text).Application
	if a.Version != 1 || a.Database.Schema != 1 || a.Database.Bytes == 0 {
		c.t.Errorf("the status lacks the database: %s", text)
	}
}
