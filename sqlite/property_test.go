package sqlite

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

var seeds = flag.Int("seeds", 0, "the number of seeds of TestReplicasAgree; by default 60, or 8 with -short")

// TestReplicasAgree gives random schemas and SQL to three databases. The first only executes. The others have their
// own batches, answer queries in between and on views, and are restarted and restored at random points. Most seeds
// switch from rules 8 to 9 on the way. From then on, each result has the remaining budget. Most also convert to a log
// of rows, with tiny pages. A fourth database never does, and must have the same results and rows.
func TestReplicasAgree(t *testing.T) {
	t.Parallel()
	count := *seeds
	if count == 0 {
		count = map[bool]int{false: 60, true: 8}[testing.Short()]
	}
	for seed := range uint64(count) {
		if !t.Run(fmt.Sprint("seed", seed), func(t *testing.T) { agree(t, rand.New(rand.NewPCG(seed, 0))) }) {
			return
		}
	}
}

func rulesOfAgree(migrations []string) Rules {
	rules := script(migrations...)
	rules.MaxSteps = 20_000
	rules.Advance = func(tx *Tx, now int64) error {
		_, err := tx.Exec("DELETE FROM log WHERE rowid IN (SELECT rowid FROM log LIMIT ?)", now%2)
		return err
	}
	rules.Execute = func(tx *Tx, record app.Record) ([]byte, error) {
		result, err := script().Execute(tx, record)
		if record.Rules >= 9 {
			result = fmt.Append(result, "\n", tx.steps, " steps left")
		}
		if err != nil {
			return nil, Reject(append([]byte("error"), result...))
		}
		return result, nil
	}
	return rules
}

func agree(t *testing.T, r *rand.Rand) {
	migrations, err := generateMigrations(r)
	must(t, err)
	defer func() {
		if t.Failed() {
			t.Log("migrations:\n", strings.Join(migrations, "-- next version\n"))
		}
	}()
	rules := rulesOfAgree(migrations)
	underRules8 := max(r.IntN(batchSize*3*len(migrations)*3/4+50)-50, 0) // records; the last version has rules 9
	dumping := open(t, rules)
	rules.logLimits = &logLimits{threshold: []int64{1, 1, 300, 3000, 1 << 40}[r.IntN(5)], page: 64 << r.IntN(5),
		step: 32 << r.IntN(4), fill: 512 << r.IntN(4), timed: 256 << r.IntN(4), notes: 300 << r.IntN(8)}
	first, others := open(t, rules), []replica{open(t, rules), open(t, rules)}
	restored, executed := open(t, rules), 0
	for round := range 3 * len(migrations) {
		version, batch := round/3, generateBatch(r)
		for i := range batch {
			batch[i].Rules = 8 + min(max(round*batchSize+i+1-underRules8, 0), 1)
		}
		must(t, first.Version(version, 0))
		want, err := first.Apply(batch, nil)
		must(t, err)
		for i, result := range want {
			if batch[i].Seq == mustBeRefused && !bytes.Contains(result, []byte(ErrRefused.Error())) {
				t.Fatalf("%q was not refused: %q", batch[i].Payload, result)
			}
			if batch[i].Update() && !bytes.Contains(result, []byte("error")) && string(result) != "rejected" {
				executed++
			}
		}
		state := first.dump()
		first.checkSizes()
		must(t, dumping.Version(version, 0))
		dumping.expectResults(batch, want)
		rows := dumping.dumpRows()
		must(t, restored.Restore(bytes.NewReader(state)))
		first.expectRows(rows)
		restored.expectRows(rows)
		for i := range others {
			must(t, others[i].Version(version, 0))
			others[i] = follow(r, others[i], batch, want)
			if got := others[i].dump(); !bytes.Equal(got, state) {
				t.Fatalf("round %d: the snapshots differ:\n%q\n%q", round, got, state)
			}
		}
		if r.IntN(3) == 0 {
			others[1], restored = restored, open(t, rules)
		}
	}
	if executed < 30 {
		t.Errorf("only %d updates had no error", executed)
	}
}

func (r replica) expectResults(batch []app.Record, want [][]byte) {
	got, err := r.Apply(batch, nil)
	must(r.t, err)
	if !slices.EqualFunc(got, want, bytes.Equal) {
		r.t.Fatalf("the results depend on the format:\n%q\n%q", got, want)
	}
}

// dumpRows returns the snapshot that the database would have without a log of rows.
func (r replica) dumpRows() []byte {
	s, err := r.Snapshot()
	must(r.t, err)
	state := &s.(*snapshot).state
	state.format = min(state.format, format2)
	return writeOut(r.t, s)
}

func (r replica) expectRows(want []byte) {
	r.t.Helper()
	if got := r.dumpRows(); !bytes.Equal(got, want) {
		r.t.Fatalf("the rows differ:\n%.2000q\n%.2000q", got, want)
	}
}

// checkSizes compares the counts of large values with those of a scan.
func (r replica) checkSizes() {
	s, err := r.conn.state()
	must(r.t, err)
	if !s.rules9() {
		return
	}
	scanner, err := connect(r.path, nil)
	must(r.t, err)
	defer scanner.close()
	must(r.t, scanner.remeasure(s.applied))
	if want := scanner.catalog.encode(); !bytes.Equal(s.sizes, want) {
		r.t.Fatalf("the state has the sizes %v, and the tables %v", s.sizes, want)
	}
}

const batchSize = 25

// mustBeRefused marks a record in its field Seq.
const mustBeRefused = 1

func generateBatch(r *rand.Rand) (batch []app.Record) {
	for range batchSize {
		record := updates(expand(r, "<update>"))[0]
		switch r.IntN(16) {
		case 0:
			record = app.Record{} // a no-op
		case 1:
			record.Payload, record.Seq = []byte(expand(r, "<refused>")), mustBeRefused
		}
		record.Index, record.Time = 1+r.Uint32N(3), r.Int64()
		batch = append(batch, record)
	}
	return batch
}

// holdView opens a view. check compares its answer, after any updates, with the one that the database gives now.
func (r replica) holdView(query string) (check func()) {
	v, err := r.View()
	if errors.Is(err, app.ErrNoView) {
		return func() {}
	}
	must(r.t, err)
	want, _ := r.QueryFrom([32]byte{2}, []byte(query))
	return func() {
		defer v.Release()
		expectOn(r.t, v, string(want), query)
	}
}

// follow applies the records in other batches, and compares the results.
func follow(r *rand.Rand, db replica, records []app.Record, want [][]byte) replica {
	t := db.t
	var views []func()
	checkViews := func() {
		for _, check := range views {
			check()
		}
		views = nil
	}
	defer checkViews()
	for at := 0; at < len(records); {
		switch r.IntN(12) {
		case 0:
			checkViews()
			db = db.restart()
		case 5, 6, 7:
			views = append(views, db.holdView(expand(r, "?<line>")+"\nsteps"))
		case 1:
			checkViews()
			state := db.dump()
			must(t, db.Clear())
			must(t, db.Restore(bytes.NewReader(state)))
		case 2, 3, 4:
			query := []byte(expand(r, "?<line>"))
			before, _ := db.QueryFrom([32]byte{2}, query)
			if r.IntN(4) == 0 {
				checkViews()
				usesViews := db.views.enabled()
				db = db.restart()
				if usesViews { // such a replica asks for a view before any query, which selects the budget of views
					db.holdView("?SELECT 1")()
				}
			}
			if after, _ := db.QueryFrom([32]byte{2}, query); !bytes.Equal(before, after) {
				t.Fatalf("the answers to %q differ:\n%q\n%q", query, before, after)
			}
		}
		batch := slices.Clone(records[at:min(at+1+r.IntN(8), len(records))])
		for i := range batch {
			if len(batch[i].Payload) == 0 {
				batch[i].Payload = nil
			}
		}
		results, err := db.Apply(batch, fmt.Append(nil, at))
		must(t, err)
		for _, got := range results {
			if !bytes.Equal(got, want[at]) {
				t.Fatalf("the results of %q differ:\n%q\n%q", records[at].Payload, got, want[at])
			}
			at++
		}
	}
	return db
}
