package sqlite

import (
	"bytes"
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
// own batches, answer queries in between, and are restarted and restored at random points.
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

func agree(t *testing.T, r *rand.Rand) {
	migrations, err := generateMigrations(r)
	must(t, err)
	defer func() {
		if t.Failed() {
			t.Log("migrations:\n", strings.Join(migrations, "-- next version\n"))
		}
	}()
	rules := script(migrations...)
	rules.MaxSteps = 20_000
	rules.Advance = func(tx *Tx, now int64) error {
		_, err := tx.Exec("DELETE FROM log WHERE rowid IN (SELECT rowid FROM log LIMIT ?)", now%2)
		return err
	}
	first, others := open(t, rules), []replica{open(t, rules), open(t, rules)}
	executed := 0
	for round := range 3 * len(migrations) {
		version, batch := round/3, generateBatch(r)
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
		for i := range others {
			must(t, others[i].Version(version, 0))
			others[i] = follow(r, others[i], batch, want)
			if got := others[i].dump(); !bytes.Equal(got, state) {
				t.Fatalf("round %d: the snapshots differ:\n%q\n%q", round, got, state)
			}
		}
		if r.IntN(3) == 0 {
			others[1] = open(t, rules)
			must(t, others[1].Restore(bytes.NewReader(state)))
		}
	}
	if executed < 30 {
		t.Errorf("only %d updates had no error", executed)
	}
}

// mustBeRefused marks a record in its field Seq.
const mustBeRefused = 1

func generateBatch(r *rand.Rand) (batch []app.Record) {
	for range 25 {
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

// follow applies the records in other batches, and compares the results.
func follow(r *rand.Rand, db replica, records []app.Record, want [][]byte) replica {
	t := db.t
	for at := 0; at < len(records); {
		switch r.IntN(12) {
		case 0:
			db = db.restart()
		case 1:
			state := db.dump()
			must(t, db.Clear())
			must(t, db.Restore(bytes.NewReader(state)))
		case 2, 3, 4:
			db.QueryFrom([32]byte{2}, []byte(expand(r, "?<line>")))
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
