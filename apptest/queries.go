package apptest

import (
	"bytes"
	"slices"

	"github.com/primebft/prime/app"
)

// maxCallers is the number of clients that each submit every query to an app.CallerQuerier.
const maxCallers = 8

func (s *session) query(a *instance, client [32]byte, query string) value {
	payload := slices.Clip([]byte(query))
	s.begin(querying)
	s.asking = query
	var data []byte
	var ok bool
	if q, knowsCaller := a.Application.(app.CallerQuerier); knowsCaller {
		data, ok = q.QueryFrom(client, payload)
	} else {
		data, ok = a.Application.(app.Querier).Query(payload)
	}
	v := value{refused: !ok}
	if ok {
		v.data = bytes.Clone(data)
	}
	if s.overwrite {
		scramble(payload)
	}
	return v
}

// answers asks all queries of the input after n records, for each caller.
func (s *session) answers(a *instance, n int) *trace {
	t := &trace{values: map[point]value{}}
	for _, client := range s.trace.traits.callers {
		for _, q := range s.in.queries {
			t.add(point{n, answer, q, client}, s.query(a, client, q))
		}
	}
	return t
}

// checkMigrations is the script that finds a migration which a no-op does not start. Before each change of the version,
// it delivers updates that should have no effect. If they change an answer after the new version's first no-op, but not
// when they are repeated, they have started the migration.
func (s *session) checkMigrations() {
	for n := 1; n < len(s.in.entries); n++ {
		version := s.in.entries[n].version
		if version == s.versionAt(n) {
			continue
		}
		a := s.create(1)
		for i := 0; i < n; {
			i, _ = s.deliver(a, i, s.in.next(i, endOfBatch))
		}
		r := s.in.entries[n-1].Record // time stands still, so that nothing expires
		r.Index, r.Total, r.Seq, r.Origin, r.Client = 1, 1, uint64(n), 1, s.trace.traits.callers[0]
		probe := func(payloads ...string) *trace {
			for _, payload := range payloads {
				r.Ordinal, r.Seq, r.Payload = r.Ordinal+1, r.Seq+1, []byte(payload)
				s.apply(a, n, []app.Record{r})
			}
			return s.answers(a, n)
		}
		harmless := slices.DeleteFunc(slices.Clone(s.in.queries), func(q string) bool {
			return s.query(a, r.Client, q).refused
		})
		untouched, first, second := probe(), probe("\xfe"), probe("\xff")
		if compare(untouched, first) == nil && compare(untouched, second) == nil { // the application rejects them
			harmless = append(harmless, "\xff")
		}
		r.Epoch, r.Ordinal = r.Epoch+1, r.Ordinal+1
		s.call("Version", func() error { return a.Application.(app.Versioned).Version(version, r.Ordinal) })
		s.apply(a, n, []app.Record{{Epoch: r.Epoch, Ordinal: r.Ordinal, Index: 1, Total: 1, Time: r.Time, Rules: r.Rules}})
		before, after := probe(), probe(harmless...)
		if f := compare(after, before); f != nil && compare(after, probe(harmless...)) == nil {
			s.fail(MigrationSkipped, "version %d begins with a no-op; the answer to %s is then %s, but %s after an update "+
				"that should have no effect", version, quote([]byte(f.at.query), 0), f.got.quote(0), f.want.quote(0))
		}
		s.discardInstance(a)
	}
}
