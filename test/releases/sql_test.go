package releases

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// sqlProgram is the command line of a replica in the program sql, without its directory.
var sqlProgram = []string{"sql", "-dir"}

// tables has the rows of a database of that program, by table.
type tables map[string][][]any

// saved describes a database-*.gz.
type saved struct {
	SHA256 string `json:"sha256"`
	Tables tables `json:"tables"`
}

func readTables(t *testing.T, dir string) tables {
	t.Helper()
	return proctest.Decode[tables](t, today.run(t, "sql", "dump", dir).Must())
}

// rowIDs returns the IDs of each payload's rows.
func (all tables) rowIDs() map[string][]string {
	ids := map[string][]string{}
	for _, row := range all["words"] {
		ids[row[1].(string)] = append(ids[row[1].(string)], fmt.Sprintf("%.0f", row[0]))
	}
	return ids
}

// checkRows waits until a replica's database has one row for each update, with the ID that the client was told.
func (c *replicas) checkRows(id int, acknowledged []update) (all tables) {
	c.t.Helper()
	wait.For(c.t, func() error {
		all = readTables(c.t, c.DirOf(id))
		ids := all.rowIDs()
		for _, u := range acknowledged {
			if got := ids[u.Payload]; !slices.Equal(got, []string{string(u.Value)}) {
				return fmt.Errorf("r%d has the rows %v for %.20q, want %s", id, got, u.Payload, u.Value)
			}
		}
		return nil
	})
	return all
}

// checkDatabase checks that a stored database has kept its rows and schema, and was rebuilt only if its replica
// distrusted it. It returns the number of rows of each payload.
func (s *archived) checkDatabase(id int) map[string]int {
	s.t.Helper()
	all, count := s.checkRows(id, s.more), map[string]int{}
	for name, rows := range all {
		want := s.told.Tables[name]
		if name == "words" || name == "audit" { // they grow
			rows = rows[:min(len(rows), len(want))]
		}
		if !reflect.DeepEqual(rows, want) {
			s.t.Errorf("r%d has %v in %s, want %v", id, rows, name, want)
		}
	}
	for i, row := range all["words"] {
		if count[row[1].(string)]++; row[0] != float64(2*i+1) {
			s.t.Fatalf("row %d of r%d is %v, want the ID %d", i, id, row, 2*i+1)
		}
	}
	if last := all["audit"][len(all["audit"])-1]; last[1] != float64(2*len(all["words"])-1) {
		s.t.Errorf("the trigger of r%d has stopped at %v", id, last)
	}
	want := s.lives == 1 && slices.Contains(s.told.Rebuilt, id)
	if got := slices.Contains(s.Procs[id].Lines(), "cleared"); got != want {
		s.t.Errorf("r%d has rebuilt its database: %t, want %t", id, got, want)
	}
	return count
}

// checkSaved checks that each saved database is unchanged, and can be restored. It may be the only copy of its state.
func (s *archived) checkSaved() {
	s.t.Helper()
	for name, want := range s.told.Saved {
		file, dir := filepath.Join(s.Dir, name), s.t.TempDir()
		if content, err := os.ReadFile(file); fmt.Sprintf("%x", sha256.Sum256(content)) != want.SHA256 {
			s.t.Errorf("%s has changed: %v", name, err)
		}
		today.run(s.t, "sql", "load", dir, file).Must()
		delete(want.Tables, "clock")
		if got := readTables(s.t, dir); !reflect.DeepEqual(got, want.Tables) {
			s.t.Errorf("%s restores %v, want %v", name, got, want.Tables)
		}
	}
}
