package appsocket

import (
	"bufio"
	"bytes"
	"runtime"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

func readerOf(body []byte) *bodyReader {
	return &bodyReader{bufio.NewReader(bytes.NewReader(body)), uint32(len(body))}
}

func parseResults(body []byte) (Results, error) {
	return readerOf(body).results(func(Position, int) error { return nil })
}

func parseAnswer(body []byte) (Answer, error) { return readerOf(body).answer() }

// TestResultsOfAnySize is not parallel, because it counts the allocations of the process.
func TestResultsOfAnySize(t *testing.T) {
	s, dir := start(t)
	done := deliver(s, batch(1, 2))
	p := connect(t, dir)
	p.attach(Attach{Queries: true})
	huge := bytes.Repeat([]byte("x"), MaxFrame+1)
	largest := huge[:clientwire.MaxResult]
	r := Results{PositionOf(&p.records()[0]), [][]byte{largest, huge[:len(largest)+1], huge, []byte("last")}}
	results, answer := r.Append(nil), Answer{Result: huge}.Append(nil)

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	p.send(results)
	got := <-done
	if !bytes.Equal(got[0], largest) || !reply.IsTooLarge(got[1]) || !reply.IsTooLarge(got[2]) ||
		string(got[3]) != "last" {
		t.Errorf("results: %.8q", got)
	}
	answered := make(chan []byte, 1)
	go func() {
		result, _, _ := s.Ask(nil)
		answered <- result
	}()
	p.next(KindQuery)
	p.send(answer)
	if result := <-answered; !reply.IsTooLarge(result) {
		t.Errorf("an answer of %d bytes", len(result))
	}
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 2*MaxResult {
		t.Errorf("the replica has allocated %d bytes to keep %d", allocated, MaxResult)
	}
}

func TestIncompleteResults(t *testing.T) {
	t.Parallel()
	s, dir := start(t)
	records := batch(1, 1)
	done := deliver(s, records)
	attach := func() *peer {
		p := connect(t, dir)
		if w := p.attach(Attach{}); w.After != (Position{}) {
			t.Fatalf("an incomplete frame has acknowledged %s", w.After)
		}
		p.records()
		return p
	}
	r := Results{PositionOf(&records[0]), [][]byte{[]byte("first"), make([]byte, MaxResult+1)}}
	p := attach()
	p.send(r.Append(nil)[:100])
	_ = p.sock.Close()

	r.Results = append(r.Results, nil) // a wrong count is refused before the results arrive
	p = attach()
	p.send(r.Append(nil)[:100])
	if text := p.refused(Protocol).Text; !strings.Contains(text, "3 results for 2 pending") {
		t.Error(text)
	}
	attach().answer(records)
	wantEcho(t, done, records)
}
