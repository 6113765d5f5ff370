package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestSurvivorBehindItsApplication: a crash has lost the end of the only survivor's log, but not what its application
// has stored. The next epoch must begin with the state that the log and the checkpoints give.
//
//make:test-long
//make:test-virtual database,_checkpoint_false
func TestSurvivorBehindItsApplication(t *testing.T) {
	often(t)
	for kind := range survivorKinds {
		for _, checkpoint := range []bool{false, true} {
			t.Run(fmt.Sprint(kind, ", checkpoint ", checkpoint), func(t *testing.T) {
				vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) { testSurvivorBehind(t, kind, checkpoint) })
			})
		}
	}
}

// testSurvivorBehind needs virtual time: it copies the log after an idle period, in which every record was written.
func testSurvivorBehind(t *testing.T, kind string, checkpoint bool) {
	c, restart := startKind(t, kind)
	if checkpoint {
		c.set("limits.sessions=20000")
		c.submit(0)
	}
	vtime.Elapse(5 * time.Second)
	logged, rewind := c.all[0].Status().Executed, saveLog(t, c.all[0].dir)
	c.submit(0)
	lose(t, c.all...)
	rewind()
	c.count--
	restart()
	vtime.Elapse(10 * time.Second)
	if s := c.all[0].Status(); s.Executed != logged {
		t.Fatalf("r1 has executed ordinal %d, want %d; it is %s", s.Executed, logged, s.State)
	}
	err := c.forceAlone()
	if kind == "socket, stored" && !checkpoint { // there is no snapshot, and the process cannot be cleared
		if err == nil || !strings.Contains(err.Error(), "moved aside") {
			t.Fatalf("want the remedy for the application's files, got %v", err)
		}
		c.openSocket(0)
		c.serve(0, &savedHeadcount{}, app.Position{})
		vtime.Elapse(10 * time.Second)
		err = c.forceAlone()
	}
	if err != nil {
		t.Fatal(err)
	}
	c.submit(0)
}

// saveLog returns a function that gives the files of a replica's write-ahead log their present content again.
func saveLog(t *testing.T, dir string) (rewind func()) {
	files, _ := filepath.Glob(filepath.Join(dir, datadir.LogDir+"*", "*"))
	saved := map[string][]byte{}
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		saved[file] = content
	}
	return func() {
		for file, content := range saved {
			if err := os.WriteFile(file, content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
}
