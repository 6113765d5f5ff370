package apptest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
)

// private is a store that shows its content only to keys whose first byte is odd.
type private struct {
	*store
	caller func(app.Record) [32]byte // for whom Deliver answers
	mark   func(client [32]byte) string
}

func newPrivate(caller func(app.Record) [32]byte, mark func([32]byte) string) factory {
	return func(int, string) (app.Application, error) { return private{newStore(), caller, mark}, nil }
}

func sender(r app.Record) [32]byte { return r.Client }
func unmarked([32]byte) string     { return "" }

func (p private) QueryFrom(client [32]byte, payload []byte) ([]byte, bool) {
	answer, ok := p.Query(payload)
	if client[0]%2 == 0 {
		answer = []byte("denied")
	}
	return append(answer, p.mark(client)...), ok
}

func (p private) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		if answer, ok := p.QueryFrom(p.caller(r), r.Payload); ok {
			return answer
		}
		return p.execute(r)
	}).Deliver(batch)
}

// migrating is a store whose version 1 converts the values, in the first record that passes a test.
type migrating struct {
	*store
	starts  func(*store, app.Record) bool
	version int
}

func newMigrating(starts func(*store, app.Record) bool) factory {
	return func(int, string) (app.Application, error) { return &migrating{store: newStore(), starts: starts}, nil }
}

func (m *migrating) NewestVersion() int                  { return 1 }
func (m *migrating) Version(version int, _ uint64) error { m.version = version; return nil }

func (m *migrating) Deliver(batch []app.Record) (results [][]byte) {
	for i, r := range batch {
		if m.version == 1 && m.Data["schema"] == "" && m.starts(m.store, r) {
			for key, value := range m.Data {
				m.Data[key] = strings.ToUpper(value)
			}
			m.Data["schema"] = "1"
		}
		results = append(results, m.store.Deliver(batch[i:i+1])...)
	}
	return results
}

// tagging is a store that also keeps its last write, whatever its payload, with the version that executed it.
type tagging struct{ migrating }

func newTagging(int, string) (app.Application, error) {
	return &tagging{migrating{store: newStore()}}, nil
}

func (t *tagging) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		if _, query := t.Query(r.Payload); !query {
			t.Data["k9"] = fmt.Sprintf("%d %.20x", t.version, r.Payload)
		}
		return t.execute(r)
	}).Deliver(batch)
}

// expiring returns a store that calls expire in the first ordinal after 30 days without an update.
func expiring(expire func(*store)) factory {
	return vary(func(v *variant) {
		v.deliver = func(batch []app.Record) (results [][]byte) {
			for i, r := range batch {
				if due := v.Data["due"]; due != "" && fmt.Sprint(r.Time) > due {
					expire(v.store)
				}
				writes := v.Writes
				if results = append(results, v.store.Deliver(batch[i:i+1])...); v.Writes > writes {
					v.Data["due"] = fmt.Sprint(r.Time + int64(30*24*time.Hour))
				}
			}
			return results
		}
	})
}

func serviceDefects() []defective {
	return []defective{
		{"Deliver ignores the caller", apptest.QueryDisagrees,
			newPrivate(func(app.Record) [32]byte { return [32]byte{1} }, unmarked)},
		{"QueryFrom reads the clock", apptest.WallClock,
			newPrivate(sender, func([32]byte) string { return time.Now().UTC().Format("2006") })},
		{"migrates only on updates", apptest.MigrationSkipped,
			newMigrating(func(_ *store, r app.Record) bool { return r.Update() })},
		{"migrates on no query either", apptest.MigrationSkipped, newMigrating(func(s *store, r app.Record) bool {
			_, query := s.Query(r.Payload)
			return r.Update() && !query
		})},
		{"expiry panics", apptest.NoOp, expiring(func(*store) { panic("a mistake") })},
	}
}

func services() []correct {
	return []correct{
		{"QueryFrom", newPrivate(sender, unmarked), ""},
		{"migrates on any record", newMigrating(func(*store, app.Record) bool { return true }), ""},
		{"executes any payload by its version", newTagging, ""},
		{"expiry", expiring(func(s *store) { clear(s.Data) }), ""},
	}
}

// A Map recovers from a panic of its query function in an update, but the update is then lost.
func TestMapQueryPanicsOnUpdate(t *testing.T) {
	t.Parallel()
	report, err := apptest.Run(func(int, string) (*app.Map, error) {
		return app.NewMap(func(map[string]string, app.Record) []byte { return nil },
			func(_ map[string]string, payload []byte) ([]byte, bool) {
				if string(payload) == "del a" {
					panic("a mistake")
				}
				return nil, false
			}), nil
	}, apptest.Options{Updates: []string{"del a"}})
	if d := report.Defect; err != nil || d == nil || !strings.Contains(d.Stack, "queries_test.go:") {
		t.Error(report, err)
	}
}
