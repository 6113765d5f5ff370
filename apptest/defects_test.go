package apptest_test

import (
	"bufio"
	cryptorand "crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
)

type defective struct {
	name   string
	cause  apptest.Cause
	newApp factory
}

func nondeterministic() []defective {
	var total, instances int
	seen, data, latest := map[string]bool{}, map[string]string{}, newStore()
	return []defective{
		{"random number", apptest.Random, appending(func(*variant, app.Record) any { return rand.IntN(1000) })},
		{"random token", apptest.Random, appending(func(*variant, app.Record) any { return cryptorand.Text() })},
		{"coin", apptest.Random, appending(func(*variant, app.Record) any { return rand.IntN(2) })},
		{"map order in results", apptest.MapOrder,
			appending(func(v *variant, _ app.Record) any { return slices.Collect(maps.Keys(v.Data)) })},
		{"map order in a hash", apptest.MapOrder, appending(func(v *variant, _ app.Record) any {
			h := fnv.New64()
			for key := range v.Data {
				fmt.Fprint(h, key)
			}
			return h.Sum64()
		})},
		{"map order in snapshots", apptest.MapOrder, vary(func(v *variant) {
			v.snapshot = func() (app.Snapshot, error) {
				return app.Bytes(fmt.Append(nil, slices.Collect(maps.Keys(v.Data)))), nil
			}
		})},
		{"racing goroutines", apptest.Goroutines, appending(func(*variant, app.Record) any {
			ready := [2]chan int{make(chan int, 1), make(chan int, 1)}
			var group sync.WaitGroup
			group.Go(func() { ready[0] <- 0 })
			group.Go(func() { ready[1] <- 1 })
			group.Wait()
			select {
			case first := <-ready[0]:
				return first
			case first := <-ready[1]:
				return first
			}
		})},
		{"global counter", apptest.SharedState, bare(func() app.Func {
			return func(app.Record) []byte { total++; return fmt.Append(nil, total) }
		})},
		{"global set", apptest.SharedState, bare(func() app.Func {
			return func(r app.Record) []byte {
				defer func() { seen[string(r.Payload)] = true }()
				return fmt.Append(nil, seen[string(r.Payload)])
			}
		})},
		{"global map", apptest.SharedState, vary(func(v *variant) { v.Data = data })},
		{"global that each instance resets", apptest.SharedState, bare(func() app.Func {
			latest = newStore()
			return func(r app.Record) []byte { return latest.execute(r) }
		})},
		{"instance number", apptest.Instance, bare(func() app.Func {
			instances++
			number := instances
			return func(app.Record) []byte { return fmt.Append(nil, number) }
		})},
		{"address", apptest.Instance, appending(func(v *variant, _ app.Record) any { return fmt.Sprintf("%p", v) })},
		{"replica ID", apptest.Instance, appending(func(v *variant, _ app.Record) any { return v.id })},
		{"directory", apptest.Instance, appending(func(v *variant, _ app.Record) any { return v.dir })},
	}
}

func clockReading() []defective {
	clock := func(read func(time.Time) any) factory {
		return appending(func(*variant, app.Record) any { return read(time.Now().UTC()) })
	}
	return []defective{
		{"nanoseconds", apptest.WallClock, clock(func(t time.Time) any { return t.UnixNano() })},
		{"seconds", apptest.WallClock, clock(func(t time.Time) any { return t.Unix() })},
		{"minutes", apptest.WallClock, clock(func(t time.Time) any { return t.Minute() })},
		{"days", apptest.WallClock, clock(func(t time.Time) any { return t.Weekday() })},
		{"deadline", apptest.WallClock,
			appending(func(_ *variant, r app.Record) any { return time.Since(time.Unix(0, r.Time)) > time.Hour })},
		{"uptime", apptest.WallClock, bare(func() app.Func {
			start := time.Now()
			return func(app.Record) []byte { return fmt.Append(nil, time.Since(start) > 90*24*time.Hour) }
		})},
		{"timer", apptest.WallClock, bare(func() app.Func {
			expired := time.After(time.Minute)
			return func(app.Record) []byte {
				select {
				case <-expired:
					return []byte("expired")
				default:
					return nil
				}
			}
		})},
	}
}

func delivering() []defective {
	each := func(change func(v *variant, batch []app.Record, results [][]byte) [][]byte) factory {
		return vary(func(v *variant) {
			v.deliver = func(batch []app.Record) [][]byte { return change(v, batch, v.store.Deliver(batch)) }
		})
	}
	return []defective{
		{"counts batches", apptest.BatchBoundaries, each(func(v *variant, _ []app.Record, results [][]byte) [][]byte {
			v.Writes++
			return results
		})},
		{"time of the batch", apptest.BatchBoundaries, each(func(_ *variant, b []app.Record, results [][]byte) [][]byte {
			for i := range results {
				results[i] = constants[min(b[i].Time-b[0].Time, 1)]
			}
			return results
		})},
		{"retained payload", apptest.RetainedInput, bare(func() app.Func {
			var last []byte
			return func(r app.Record) (previous []byte) { previous, last = last, r.Payload; return previous }
		})},
		{"retained batch", apptest.RetainedInput, vary(func(v *variant) {
			last := &app.Record{}
			v.deliver = func(batch []app.Record) (results [][]byte) {
				for i := range batch {
					results, last = append(results, fmt.Append(nil, last.Ordinal)), &batch[i]
				}
				return results
			}
		})},
		{"one buffer for all results", apptest.ResultBuffer, bare(func() app.Func {
			buffer := make([]byte, 0, 64)
			return func(r app.Record) []byte { return strconv.AppendUint(buffer, r.Ordinal, 10) }
		})},
		{"too few results", apptest.ResultCount, each(func(_ *variant, _ []app.Record, results [][]byte) [][]byte {
			return results[:min(len(results), 30)]
		})},
		{"no result for no-ops", apptest.NoOp, each(func(_ *variant, b []app.Record, results [][]byte) [][]byte {
			return results[:len(slices.DeleteFunc(b, app.Record.NoOp))]
		})},
		{"parses no-ops", apptest.NoOp, each(func(_ *variant, batch []app.Record, results [][]byte) [][]byte {
			for i, r := range batch {
				results[i] = r.Payload[:1]
			}
			return results
		})},
		{"empty payload", apptest.MalformedPayload, bare(func() app.Func {
			return func(r app.Record) []byte { return []byte{r.Payload[0]} }
		})},
		{"missing argument", apptest.MalformedPayload, bare(func() app.Func {
			return func(r app.Record) []byte {
				if words := strings.Fields(string(r.Payload)); len(words) > 1 && words[0] == "put" {
					return []byte(words[2])
				}
				return nil
			}
		})},
		{"panic after many updates", apptest.Panic, appending(func(v *variant, _ app.Record) any {
			return 1 / (v.Writes - 400) * 0
		})},
	}
}

var constants = [][]byte{[]byte("same"), []byte("later")}

func querying() []defective {
	return []defective{
		{"query counts", apptest.QueryChangesState, vary(func(v *variant) {
			v.query = func(p []byte) ([]byte, bool) { v.Writes++; return v.store.Query(p) }
		})},
		{"query as an update counts", apptest.QueryChangesState, vary(func(v *variant) {
			v.deliver = app.Func(func(r app.Record) []byte { v.Writes++; return v.execute(r) }).Deliver
		})},
		{"query has another format", apptest.QueryDisagrees, vary(func(v *variant) {
			v.query = func(p []byte) ([]byte, bool) { answer, ok := v.store.Query(p); return append(answer, '\n'), ok }
		})},
		{"query accepts writes", apptest.QueryDisagrees, vary(func(v *variant) {
			v.query = func(p []byte) ([]byte, bool) { answer, _ := v.store.Query(p); return answer, true }
		})},
		{"query panics", apptest.MalformedPayload, vary(func(v *variant) {
			v.query = func(p []byte) ([]byte, bool) { return v.store.Query(append(p[:1], p[1:]...)) }
		})},
	}
}

func snapshotting() []defective {
	writing := func(write func(v *variant, to io.Writer) error) factory {
		return vary(func(v *variant) {
			v.snapshot = func() (app.Snapshot, error) {
				return lazy{write: func(to io.Writer) error { return write(v, to) }}, nil
			}
		})
	}
	restoring := func(restore func(v *variant, from io.Reader) error) factory {
		return vary(func(v *variant) { v.restore = func(from io.Reader) error { return restore(v, from) } })
	}
	editing := func(edit func(v *variant, state []byte) app.Snapshot) factory {
		return vary(func(v *variant) {
			v.snapshot = func() (app.Snapshot, error) { state, err := json.Marshal(v.store); return edit(v, state), err }
		})
	}
	return []defective{
		{"field missing", apptest.SnapshotIncomplete, vary(func(v *variant) {
			var previous string
			v.hook = func(_ app.Record, result string) string { result, previous = previous, result; return result }
		})},
		{"not copied", apptest.SnapshotNotCopied,
			writing(func(v *variant, to io.Writer) error { return json.NewEncoder(to).Encode(v.store) })},
		{"snapshot counts", apptest.SnapshotChangesState,
			editing(func(v *variant, state []byte) app.Snapshot { v.Writes++; return app.Bytes(state) })},
		{"snapshot fails", apptest.Failure, writing(func(*variant, io.Writer) error { return errors.New("no") })},
		{"flush error ignored", apptest.IgnoredError, editing(func(_ *variant, state []byte) app.Snapshot {
			return lazy{write: func(to io.Writer) error {
				buffered := bufio.NewWriter(to)
				defer buffered.Flush()
				_, err := buffered.Write(state)
				return err
			}}
		})},
		{"restore merges", apptest.RestoreKeepsState,
			restoring(func(v *variant, from io.Reader) error { return json.NewDecoder(from).Decode(v.store) })},
		{"restore reads once", apptest.RestoreReads, restoring(func(v *variant, from io.Reader) error {
			state := make([]byte, 1<<16)
			n, _ := from.Read(state)
			return v.store.Restore(strings.NewReader(string(state[:n])))
		})},
		{"restore reads nothing", apptest.RestoreReads, restoring(func(*variant, io.Reader) error { return nil })},
		{"restore ignores errors", apptest.IgnoredError,
			restoring(func(v *variant, from io.Reader) error { _ = v.store.Restore(from); return nil })},
		{"page modified", apptest.PageChanged, newPaged(paged{inPlace: true})},
		{"stale digest", apptest.PageChanged, newPaged(paged{digest: func(*[app.PageBytes]byte) [32]byte {
			return app.PageDigest(new([app.PageBytes]byte))
		}})},
		{"page kept by Restore", apptest.PageChanged, newPaged(paged{keepsPages: true})},
		{"migrates at each call", apptest.VersionRepeated, newVersioned(versioned{always: true})},
	}
}

func storing() (all []defective) {
	for defect, cause := range map[string]apptest.Cause{
		"skips empty batches":              apptest.StoredPosition,
		"stores the previous position":     apptest.StoredPosition,
		"writes the position to snapshots": apptest.StoredPosition,
		"stores only in Close":             apptest.StoredPosition,
		"does not store a counter":         apptest.NotStored,
	} {
		all = append(all, defective{defect, cause, newDatabase(defect)})
	}
	return all
}

// TestDefects: each defective application is reported with its cause.
func TestDefects(t *testing.T) {
	all := slices.Concat(clockReading(), delivering(), querying(), nondeterministic(), snapshotting(), storing(),
		serviceDefects(), viewDefects())
	if testing.Short() {
		all = all[:3]
	}
	for _, d := range all {
		t.Run(d.name, func(t *testing.T) {
			options := workload
			options.Seed = seed(t)
			report, err := apptest.Run(d.newApp, options)
			if err != nil || report.Defect == nil || report.Defect.Cause != d.cause {
				t.Fatalf("want cause %q, got error %v and:\n%s", d.cause, err, report)
			}
			if report.Defect.Advice == "" {
				t.Error("the report has no advice")
			}
		})
	}
}
