package years

import (
	"context"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/rpc/control"
)

// update is one of a writer of the trial, who numbers its updates from 1 and has one at a time under way.
type update struct {
	client string
	number uint64
}

// mark is what the payload of each begins with.
const mark = "years "

func (u update) payload() []byte { return fmt.Appendf(nil, "%s%s %d", mark, u.client, u.number) }

func parseUpdate(payload []byte) (u update, ok bool) {
	text, ok := strings.CutPrefix(string(payload), mark)
	client, number, _ := strings.Cut(text, " ")
	n, err := strconv.ParseUint(number, 10, 64)
	return update{client, n}, ok && err == nil
}

// end is the stream up to the last record of an ordinal.
type end struct {
	records uint64
	digest  string
}

// claim is what a correct replica says of its stream.
type claim struct {
	who     string
	ordinal uint64
	end
}

// stream is the ordered stream as it has to be: it is read at one correct replica after the other, and compared with
// what all others say of theirs and with what clients were told.
type stream struct {
	wrong func(format string, args ...any)

	mu       sync.Mutex
	chain    app.Chain
	records  uint64
	last     app.Position
	ends     map[uint64]end          // by ordinal
	claims   []claim                 // of replicas that are further than this
	newest   map[string]uint64       // update of each client
	given    map[update]bool         // clients gave them up: they are there once or not at all
	ordered  map[update]app.Position // and their clients have no result yet
	promised map[update]app.Position // results of clients that are not there yet
}

func newStream(wrong func(format string, args ...any)) *stream {
	return &stream{wrong: wrong, ends: map[uint64]end{}, newest: map[string]uint64{}, given: map[update]bool{},
		ordered: map[update]app.Position{}, promised: map[update]app.Position{}}
}

// follow reads at correct replicas until the test ends.
func (s *stream) follow(t *testing.T, at *members) {
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	t.Cleanup(func() { stop(); running.Wait() })
	running.Go(func() {
		again := time.NewTicker(100 * time.Millisecond)
		defer again.Stop()
		for turn := 0; ctx.Err() == nil; turn++ {
			if c, err := control.Dial(ctx, at.folderAt(turn)); err == nil {
				_ = c.Watch(ctx, max(s.position().Ordinal, 1), s.add) // it stops, or holds too little: the next one
				_ = c.Close()
			}
			select {
			case <-again.C:
			case <-ctx.Done():
			}
		}
	})
}

func (s *stream) position() app.Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// add takes records; another replica repeats the last ordinal.
func (s *stream) add(records []app.Record) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range records {
		at := r.Position()
		if at.Ordinal < s.last.Ordinal || at.Ordinal == s.last.Ordinal && at.Index <= s.last.Index {
			continue
		}
		s.chain.Add(r)
		s.records++
		s.last = at
		if u, ok := parseUpdate(r.Payload); ok {
			s.order(u, at)
		}
		if r.Index == r.Total {
			s.ends[at.Ordinal] = end{s.records, hex.EncodeToString(s.chain.Sum[:])}
		}
	}
	waiting := s.claims
	s.claims = nil
	for _, c := range waiting {
		s.compare(c)
	}
	return nil
}

// order notes an update of a client. The caller holds mu.
func (s *stream) order(u update, at app.Position) {
	newest := s.newest[u.client]
	if u.number <= newest {
		s.wrong("update %d of %s is at %v, after update %d: it was executed twice", u.number, u.client, at, newest)
		return
	}
	for n := newest + 1; n < u.number; n++ {
		if lost := (update{u.client, n}); !s.given[lost] {
			s.wrong("update %d of %s is LOST: update %d follows at %v", n, u.client, u.number, at)
		}
		delete(s.given, update{u.client, n})
	}
	s.newest[u.client] = u.number
	if said, ok := s.promised[u]; ok {
		delete(s.promised, u)
		s.same(u, said, at)
		return
	}
	s.ordered[u] = at
}

func (s *stream) same(u update, said, is app.Position) {
	if said != is && said != (app.Position{}) {
		s.wrong("the client was told that update %d of %s is at %v, and it is at %v", u.number, u.client, said, is)
	}
}

// acknowledge notes that a client has a result; a zero position if it was not told where.
func (s *stream) acknowledge(u update, said app.Position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if is, ok := s.ordered[u]; ok {
		delete(s.ordered, u)
		s.same(u, said, is)
		return
	}
	s.promised[u] = said
}

// giveUp notes that a client asks no more for the outcome of an update.
func (s *stream) giveUp(u update) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.ordered[u]; ok {
		delete(s.ordered, u)
		return
	}
	s.given[u] = true
}

// check compares what a correct replica says of its stream, now or when this one is as far.
func (s *stream) check(c claim) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.compare(c)
}

func (s *stream) compare(c claim) {
	is, known := s.ends[c.ordinal]
	switch {
	case c.ordinal == 0:
	case !known:
		s.claims = append(s.claims, c)
	case is != c.end:
		s.wrong("TWO STREAMS: after ordinal %d %s has %d records with digest %s, and others have %d with %s",
			c.ordinal, c.who, c.records, c.digest, is.records, is.digest)
	}
}

// lacks is what has to be in the stream and is not there yet.
func (s *stream) lacks() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for u, at := range s.promised {
		return fmt.Sprintf("%d acknowledged updates are missing, as is update %d of %s at %v", len(s.promised), u.number,
			u.client, at)
	}
	if len(s.claims) > 0 {
		return fmt.Sprintf("%s has ordinal %d, and nobody else shows it", s.claims[0].who, s.claims[0].ordinal)
	}
	return ""
}

// TestStreamFindsFaults: what the trial is for is noticed.
func TestStreamFindsFaults(t *testing.T) {
	record := func(ordinal uint64, u update) []app.Record {
		return []app.Record{{Ordinal: ordinal, Index: 1, Total: 1, Payload: u.payload()}}
	}
	first, second, third := update{"a", 1}, update{"a", 2}, update{"a", 3}
	for says, happens := range map[string]func(s *stream){
		"LOST":  func(s *stream) { _ = s.add(record(2, third)) },
		"twice": func(s *stream) { _ = s.add(record(2, first)) },
		"told": func(s *stream) {
			s.acknowledge(second, app.Position{Ordinal: 3, Index: 1})
			_ = s.add(record(2, second))
		},
		"TWO STREAMS": func(s *stream) {
			s.check(claim{"r1", 2, end{2, "other"}})
			_ = s.add(record(2, second))
		},
		"": func(s *stream) {
			s.giveUp(second)
			_ = s.add(record(2, third))
		},
	} {
		var said []string
		s := newStream(func(format string, args ...any) { said = append(said, fmt.Sprintf(format, args...)) })
		_ = s.add(record(1, first))
		happens(s)
		if all := strings.Join(said, "\n"); !strings.Contains(all, says) || says == "" && all != "" {
			t.Errorf("%q does not say %q", all, says)
		}
	}
	s := newStream(t.Errorf)
	if s.acknowledge(first, app.Position{}); s.lacks() == "" {
		t.Error("an acknowledged update is missing, and nobody says so")
	}
}
