package admission

import (
	"bufio"
	"flag"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var recordings = flag.String("recordings", "", "the directory in which testdata/compare.sh has recorded the old code")

// record is the unread part of one line that testdata/record.patch has written.
type record struct {
	t      *testing.T
	line   string
	fields []string
}

func (r *record) word() (word string) {
	word, r.fields = r.fields[0], r.fields[1:]
	return word
}

func (r *record) duration() time.Duration {
	n, err := strconv.ParseInt(r.word(), 10, 64)
	if err != nil {
		r.t.Fatal(err)
	}
	return time.Duration(n)
}

func (r *record) number() int { return int(r.duration()) }
func (r *record) load() load  { return load{r.number(), r.number()} }
func (r *record) flag() bool  { return r.word() == "true" }

func (r *record) time() time.Time {
	if d := r.duration(); d > 0 {
		return time.Unix(0, 0).Add(d)
	}
	return time.Time{}
}

func (r *record) same(what string, got, old any) {
	if got != old {
		r.t.Fatalf("%s is %v, and was %v in the old code: %s", what, got, old, r.line)
	}
}

// replayed is a queue whose replica returns the recorded measurements.
type replayed struct {
	*Queue
	fakeReplica
	paced bool
}

func (q *replayed) Pace() Pace {
	q.paced = true
	return q.pace
}

// TestSameDecisions replays recordings of the old code. It compares each output, and the state after each event.
func TestSameDecisions(t *testing.T) {
	if *recordings == "" {
		t.Skip("only in testdata/compare.sh")
	}
	files, _ := filepath.Glob(filepath.Join(*recordings, "*"))
	if len(files) == 0 {
		t.Fatal("no recordings")
	}
	for _, file := range files {
		synctest.Test(t, func(t *testing.T) {
			counts := replayFile(t, file)
			if t.Log(filepath.Base(file), counts); counts["decide"] == 0 {
				t.Error("no decisions")
			}
		})
	}
}

func replayFile(t *testing.T, file string) map[string]int {
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	queues, counts, lines := map[string]*replayed{}, map[string]int{}, bufio.NewScanner(f)
	for lines.Scan() {
		r := &record{t, lines.Text(), strings.Fields(lines.Text())}
		kind, id, now := r.word(), r.word(), r.time()
		if wait := time.Until(now); wait > 0 {
			<-time.After(wait)
		}
		r.same("the time", time.Now().UnixNano(), now.UnixNano())
		q := queues[id]
		switch counts[kind]++; kind {
		case "new":
			q = &replayed{Queue: New(r.duration())}
			q.Connect(q, Assured{})
			queues[id] = q
		case "inherit":
			q.Inherit(queues[r.word()].Queue)
		case "decide":
			counts["reason "+strconv.Itoa(int(q.replayDecision(r, now)))]++
		default:
			q.replay(kind, r, now)
		}
		c := &q.controller
		r.same("the window", c.window.size, r.load())
		r.same("the target", c.target(&q.measured), r.duration())
		r.same("the suspension", c.overload.suspended, r.flag())
		r.same("the share", c.share, r.load())
		if c.overload.suspended {
			counts["while suspended"]++
		}
	}
	if err := lines.Err(); err != nil {
		t.Fatal(err)
	}
	return counts
}

func (q *replayed) replayDecision(r *record, now time.Time) reason {
	q.controller.assured, q.inFlight = Assured{r.number(), r.number(), r.number()}, r.load()
	taken := r.load()
	q.held, q.flights, q.paced = r.load(), nil, false
	held := r.load()
	if held != (load{}) {
		r.same("the held load", q.controller.window.heldPlaces(q.held), held)
	}
	if oldest := r.time(); !oldest.IsZero() {
		q.flights = []flight{{sample: sample{admitted: oldest}}}
	}
	q.view, q.pace = uint64(r.number()), Pace{r.duration(), r.duration()}
	before := q.controller
	fits := q.fits(taken, held, now)
	r.same("the need for the pace", q.paced, r.flag())
	r.same("the decision", fits, r.flag())
	return before.decide(now, &q.measured).reason
}

func (q *replayed) replay(kind string, r *record, now time.Time) {
	switch kind {
	case "bound":
		q.bound = Bound{r.duration(), r.duration(), r.duration(), r.duration(), r.duration(), r.duration()}
		q.measured.bound = q.bound
	case "delays":
		got := q.ObserveDelays(Delays{RoundTrips{r.duration(), r.duration()}, r.duration(), r.duration()})
		r.same("the confirmation", got, RoundTrips{r.duration(), r.duration()})
	case "admit":
		q.inFlight, q.held = r.load(), r.load()
		r.same("the unused load", q.sample(now).unused, r.load())
	case "speed":
		q.flights = nil
		q.Finish(0, Speed{r.duration(), r.duration()})
	case "finish":
		q.flights = []flight{{sample: sample{inFlight: r.load(), unused: r.load(), admitted: r.time()}}}
		q.Finish(0, q.measured.speed)
	case "sweep":
		q.share, q.ready = r.number(), []*Entry{{since: now.Add(-r.duration())}}
		q.observeSweep(now)
	case "round":
		r.same("the expected latency", q.controller.expectedLatency(&q.measured), r.duration())
	case "status":
		s := q.Status()
		r.same("the overload", int(s.OverloadedS*1e6), r.number())
		r.same("the latency", s.LatencyS, r.duration().Seconds())
	}
}
