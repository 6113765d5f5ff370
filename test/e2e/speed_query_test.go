package e2e

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/receipt"
)

// extremeSizes are the smallest and the largest of speedSizes.
var extremeSizes = []int{speedSizes[0], speedSizes[len(speedSizes)-1]}

// fewCalls is like calls, with as many callers as may wait at a proxy with the largest payload.
func (s stopwatch) fewCalls(name string, call func(payload []byte) ([]byte, error)) {
	for _, callers := range []int{1, 16} {
		for _, size := range extremeSizes {
			s.echo(name, callers, size, call)
		}
	}
}

// timeQueryCommand times prime query. Its baselines are the start of the program, and prime submit.
func timeQueryCommand(s stopwatch) {
	const runs, lines = 10, 300
	c := s.start()
	s.command("", "submit", "--dir", c.Dir, "x") // so that --after 0 does not wait
	s.time("version", func() int { return s.times(runs, "version") })
	for _, size := range extremeSizes {
		payload := strings.Repeat("x", size)
		for _, variant := range []struct {
			name string
			args []string // FILE stands for a new file
		}{
			{"submit", []string{"submit", "--result"}},
			{"query", []string{"query"}},
			{"query-after", []string{"query", "--after", "0"}},
			{"submit-receipt", []string{"submit", "--result", "--with-payload", "--receipt=FILE"}},
			{"query-receipt", []string{"query", "--with-payload", "--receipt=FILE"}},
		} {
			dir := s.TempDir()
			s.time(fmt.Sprint(variant.name, "/bytes=", size), func() int {
				for i := range runs {
					var args []string
					for _, arg := range variant.args {
						args = append(args, strings.Replace(arg, "FILE", filepath.Join(dir, fmt.Sprint(i)), 1))
					}
					if out := s.command("", append(args, "--dir", c.Dir, payload)...); out != payload+"\n" {
						s.Fatalf("%s: wrong result %.200q", variant.name, out)
					}
				}
				return runs
			})
		}
		s.time(fmt.Sprint("query-lines/bytes=", size), func() int {
			return strings.Count(s.command(strings.Repeat(payload+"\n", lines), "query", "--dir", c.Dir, "-"), "\n")
		})
	}
}

// timeQueryProxy times queries that wait or get a receipt. Their baselines are a plain query, the receipt of an update,
// and an update without watchers.
func timeQueryProxy(s stopwatch) {
	c := s.start()
	socket := filepath.Join(c.Dir, "proxy.sock")
	spawn(s.T, "prime", "proxy", "--dir", c.Dir, "--socket", socket, "--receipts").WaitLine("ready")
	send := httpCaller(socket)
	for _, name := range []string{"updates", "queries"} {
		s.fewCalls(name+"-receipt", func(payload []byte) ([]byte, error) {
			text, err := send("POST", "/v1/"+name+"?receipt=true&with_payload=true", payload)
			if err != nil {
				return nil, err
			}
			r, err := receipt.Read(bytes.NewReader(text))
			if err != nil {
				return nil, err
			}
			return r.Result, nil
		})
	}
	s.fewCalls("query", func(payload []byte) ([]byte, error) { return send("POST", "/v1/queries", payload) })
	s.fewCalls("query-after", func(payload []byte) ([]byte, error) {
		return send("POST", "/v1/queries?after=0", payload)
	})
	for _, watchers := range []int{0, 1, 512} {
		s.timeWatchers(socket, watchers)
	}
}

// timeWatchers times an update while others follow a query, and the time until all of them have their next answer.
func (s stopwatch) timeWatchers(socket string, watchers int) {
	exchange := httpExchange(socket, watchers+1)
	ordinal := func(path string) (uint64, error) {
		_, ordinal, err := exchange("POST", path, []byte("x"))
		return ordinal, err
	}
	var updating, feeding time.Duration
	count := 0
	last, err := ordinal("/v1/updates")
	s.check(err)
	for end := time.Now().Add(s.window); count == 0 || time.Now().Before(end); count++ {
		var all sync.WaitGroup
		path := fmt.Sprint("/v1/queries?after=", last)
		for range watchers {
			all.Go(func() {
				if _, err := ordinal(path); err != nil {
					s.Error(err)
				}
			})
		}
		_, err = ordinal("/v1/queries") // lets most of the watchers arrive first
		s.check(err)
		begun := time.Now()
		last, err = ordinal("/v1/updates")
		updating += time.Since(begun)
		all.Wait()
		feeding += time.Since(begun)
		s.check(err)
	}
	s.print(fmt.Sprint("update/watchers=", watchers), count, updating)
	s.print(fmt.Sprint("feed/watchers=", watchers), count, feeding)
}
