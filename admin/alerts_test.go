package admin

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/health"
)

// monitoring is the folder with what operators copy.
var monitoring = filepath.Join("..", "examples", "monitoring")

// promtool finds the program that checks what Prometheus reads. CI installs it.
func promtool(t *testing.T) string {
	t.Helper()
	if testing.Short() {
		t.Skip("needs promtool: make test-all runs it")
	}
	path, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not here: install Prometheus (Debian: apt-get install prometheus)")
	}
	return path
}

// ageing is one thing that goes wrong with a replica, minute by minute, and which alerts have fired by the end.
type ageing struct {
	name    string
	alerts  []string
	minutes int // 30 if it is not given
	age     func(minute int, s *prime.Status)
	memory  string // of the machine, in kB; a lot if it is not given
	down    bool   // nobody answers after the first minute
	mute    bool   // the port answers after the first minute, and the replica does not
}

// changed is an ageing that is complete after the first minute.
func changed(change func(s *prime.Status)) func(int, *prime.Status) {
	return func(minute int, s *prime.Status) {
		if minute > 0 {
			change(s)
		}
	}
}

var ageings = []ageing{
	{name: "nothing", minutes: 200, age: func(minute int, s *prime.Status) {
		s.Checkpoints.Made += uint64(minute / 60)
		s.Ages.Stable += float64(minute / 60 * 3600)
		s.ViewChanges += uint64(minute / 50)
		s.Checkpoints.Skipped += uint64(minute / 190)
		commits(s, minute, 5*time.Millisecond)
		updates(s, minute, 200*time.Millisecond)
	}},
	{name: "process ends", alerts: []string{"PrimeDown"}, down: true},
	{name: "loop hangs", alerts: []string{"PrimeDown"}, mute: true},
	{name: "replica crashes", alerts: []string{"PrimeDown", "PrimeNotReady", "PrimeUnhealthy"},
		age: changed(func(s *prime.Status) {
			s.State = node.StateCrashed + ": its log is full"
		})},
	{name: "a peer is away", alerts: []string{"PrimePeerDisconnected"}, age: changed(func(s *prime.Status) {
		s.Peers[1].Connected = false
		s.Connected--
	})},
	{name: "two peers are away", alerts: []string{"PrimeNoQuorum", "PrimeNotReady", "PrimePeerDisconnected",
		"PrimeStalled"},
		age: changed(func(s *prime.Status) {
			s.Peers[0].Connected, s.Peers[1].Connected = false, false
			s.Connected -= 2
		})},
	{name: "the disk hangs", alerts: []string{"PrimeNotReady", "PrimeUnhealthy"},
		age: changed(func(s *prime.Status) { s.Work.FileS = 60 })},
	{name: "the cluster stalls", alerts: []string{"PrimeNotReady", "PrimeStalled"},
		age: changed(func(s *prime.Status) { s.Work.UpdatesS, s.Work.OrderingS = 60, 60 })},
	{name: "a peer lies", alerts: []string{"PrimePeerConvicted"},
		age: changed(func(s *prime.Status) { s.Blacklist = []int{s.Peers[2].ID} })},
	{name: "it is convicted itself", alerts: []string{"PrimeExcluded", "PrimeNotReady", "PrimeUnhealthy"},
		age: changed(func(s *prime.Status) { s.Excluded = "it lied" })},
	{name: "nobody reads its log", alerts: []string{"PrimeTrouble"}, age: changed(func(s *prime.Status) {
		s.Troubles = []prime.Trouble{{Name: health.LogReader, Text: "the log is not being read"}}
	})},
	{name: "a migration has failed", alerts: []string{"PrimeDatabaseFailed"}, age: changed(func(s *prime.Status) {
		s.Troubles = []prime.Trouble{{Name: health.DatabaseMigration}}
	})},
	{name: "Advance fails", alerts: []string{"PrimeDatabaseFailed"}, age: changed(func(s *prime.Status) {
		s.Troubles = []prime.Trouble{{Name: health.DatabaseAdvance}}
	})},
	{name: "states differ", alerts: []string{"PrimeStatesDiffer"}, age: changed(func(s *prime.Status) {
		s.Votes = &prime.CheckpointVotes{Groups: [][]int{{1, 2}, {3, 4}}, Differ: true}
		s.Troubles = []prime.Trouble{{Name: health.StatesDiffer}}
	})},
	{name: "updates wait", alerts: []string{"PrimeUpdatesSlow"}, age: func(minute int, s *prime.Status) {
		updates(s, minute, 2*time.Second)
	}},
	{name: "it does not catch up", alerts: []string{"PrimeBehind", "PrimeNotReady"},
		age: func(minute int, s *prime.Status) {
			s.CatchUp.Target = s.Executed + 100*uint64(minute)
		}},
	{name: "it is behind within a large window", age: changed(func(s *prime.Status) {
		s.Ages.BehindOrdinals = 8192
		s.CatchUp.Target = s.Executed + 8192
	})},
	{name: "the log grows", alerts: []string{"PrimeLogGrows"}, minutes: 70, age: func(minute int, s *prime.Status) {
		s.Storage.LogBytes = s.Storage.MaxBytes / 100 * int64(minute)
	}},
	{name: "the log grows on", alerts: []string{"PrimeLogGrows", "PrimeLogNearlyFull"}, minutes: 85,
		age: func(minute int, s *prime.Status) {
			s.Storage.LogBytes = s.Storage.MaxBytes / 100 * int64(minute)
		}},
	{name: "no checkpoint becomes stable", alerts: []string{"PrimeCheckpointOld"}, minutes: 160},
	{name: "checkpoints take longer than their interval", alerts: []string{"PrimeCheckpointsSkipped"},
		age: func(minute int, s *prime.Status) {
			s.Checkpoints.Made += uint64(minute / 10)
			s.Checkpoints.Skipped += uint64(minute / 3)
		}},
	{name: "the disk is slow", alerts: []string{"PrimeDiskSlow"}, age: func(minute int, s *prime.Status) {
		commits(s, minute, 70*time.Millisecond)
	}},
	{name: "leaders rotate", alerts: []string{"PrimeLeadersReplaced"}, age: func(minute int, s *prime.Status) {
		s.ViewChanges += uint64(minute / 3)
	}},
	{name: "a clock is fast", alerts: []string{"PrimeClocksDiffer"}, age: func(minute int, s *prime.Status) {
		s.Ages.Clocks = []node.ClockLead{{Peer: 3, LeadS: float64(minute) / 10}}
	}},
	{name: "a clock is slow", alerts: []string{"PrimeClocksDiffer"}, age: func(minute int, s *prime.Status) {
		s.Ages.Clocks = []node.ClockLead{{Peer: 3, LeadS: -float64(minute) / 10}}
	}},
	{name: "memory runs out", alerts: []string{"PrimeMemoryHigh"}, memory: "4096"},
	{name: "mapped files fill the memory", memory: "5100"},
	{name: "connections run out", alerts: []string{"PrimeConnectionsHigh"},
		age: changed(func(s *prime.Status) { s.Connections[0].Open = s.Connections[0].Limit * 9 / 10 })},
	{name: "connections are refused", alerts: []string{"PrimeConnectionsHigh"},
		age: func(minute int, s *prime.Status) { s.Connections[0].Refused = uint64(minute) }},
	{name: "one burst of connections", age: changed(func(s *prime.Status) { s.Connections[0].Refused = 50 })},
	{name: "the load does not fit", alerts: []string{"PrimeOverloaded"}, age: changed(func(s *prime.Status) {
		s.Admission.Bottleneck = "disk"
	})},
	{name: "the application is slow", alerts: []string{"PrimeApplicationBehind"}, age: func(minute int, s *prime.Status) {
		s.Application.BacklogBytes = s.Ages.DeliverBytes / 40 * minute
	}},
	{name: "some queries are slow", alerts: []string{"PrimeApplicationSlow"}, age: func(minute int, s *prime.Status) {
		applicationCalls(s, "query", minute, minute/2)
	}},
	{name: "some batches are slow", alerts: []string{"PrimeApplicationSlow"}, age: func(minute int, s *prime.Status) {
		applicationCalls(s, "deliver", minute, minute)
	}},
	{name: "one migration and all snapshots are slow", age: func(minute int, s *prime.Status) {
		applicationCalls(s, "deliver", minute, min(1, minute/5))
		applicationCalls(s, "snapshot", minute, minute)
	}},
	{name: "a call never returns", alerts: []string{"PrimeApplicationSlow", "PrimeNotReady", "PrimeUnhealthy"},
		age: func(minute int, s *prime.Status) { s.Work.Call, s.Work.CallS = "Query", 60*float64(minute) }},
	{name: "the application fails", alerts: []string{"PrimeApplicationLost", "PrimeNotReady", "PrimeUnhealthy"},
		age: changed(func(s *prime.Status) {
			s.State = node.StateApplicationFailed + ": it panicked"
		})},
	{name: "the application misses records", alerts: []string{"PrimeApplicationLost", "PrimeNotReady"},
		age: changed(func(s *prime.Status) {
			s.State = node.StateApplicationBehind + ": missed from ordinal 7"
		})},
}

// commits lets a disk have made a hundred commits a minute, each of which took so long.
func commits(s *prime.Status, minute int, took time.Duration) {
	count := 100 * uint64(minute)
	s.Ages.Commits = node.Commits{Times: []node.Bucket{{Below: 1 << 30, Count: count}}, Nanos: int64(count) * int64(took)}
}

// applicationCalls lets a thousand calls a minute have taken 0.9 s, and some more 3 s.
func applicationCalls(s *prime.Status, call string, minute, slow int) {
	l := s.Updates.Application[call]
	l.Times = []node.Bucket{{Below: 1 << 30, Count: 1000 * uint64(minute)}, {Below: 1 << 32, Count: uint64(slow)}}
	l.Nanos = int64(900*minute+3*slow) * 1e9
	s.Updates.Application[call] = l
}

// updates lets a hundred updates a minute have taken so long, where the bound is a second.
func updates(s *prime.Status, minute int, took time.Duration) {
	count, bound := 100*uint64(minute), 1e3
	s.Updates.Times = []node.Bucket{{Below: 1 << 31, Count: count}}
	s.Updates.Nanos, s.Updates.BoundMS = int64(count)*int64(took), &bound
}

// TestAlerts lets everything age that an operator is warned of. What the alerts see is what the replica's metrics say,
// so that names and units cannot drift apart; which alerts fire is exact, so that none cries wolf.
func TestAlerts(t *testing.T) {
	t.Parallel()
	tool := promtool(t)
	healthy := readyStatus(t)
	healthy.Troubles = nil // warnings depend on the machine, and on the test cluster's open settings
	rules, err := filepath.Abs(filepath.Join(monitoring, "alerts.yml"))
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range ageings {
		t.Run(a.name, func(t *testing.T) {
			t.Parallel()
			if a.minutes == 0 {
				a.minutes = 30
			}
			firesExactly(t, tool, rules, a.series(t, healthy), a.minutes, a.alerts)
		})
	}
}

// firesExactly checks which alerts have fired after some minutes of the series.
func firesExactly(t *testing.T, tool, rules string, series []map[string]string, minutes int, alerts []string) {
	t.Helper()
	type sample struct {
		Labels string `json:"labels"`
		Value  int    `json:"value"`
	}
	firing := []sample{}
	for _, name := range alerts {
		firing = append(firing, sample{fmt.Sprintf("{alertname=%q}", name), 1})
	}
	file, err := json.Marshal(map[string]any{ // which is YAML, too
		"rule_files": []string{rules}, "evaluation_interval": "1m",
		"tests": []any{map[string]any{
			"interval": "1m", "input_series": series,
			"promql_expr_test": []any{map[string]any{
				"expr":      `group by (alertname) (last_over_time(ALERTS{alertstate="firing"}[1d]))`,
				"eval_time": fmt.Sprintf("%dm", minutes), "exp_samples": firing,
			}},
		}},
	})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "test.yml")
	if err := os.WriteFile(path, file, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(tool, "test", "rules", path).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// series is what Prometheus has of a replica that ages, once a minute, as promtool wants it.
func (a *ageing) series(t *testing.T, healthy prime.Status) []map[string]string {
	t.Helper()
	text, err := json.Marshal(healthy)
	if err != nil {
		t.Fatal(err)
	}
	values := map[string][]string{}
	for minute := range a.minutes + 1 {
		var s prime.Status // a copy in which everything may be changed
		if err := json.Unmarshal(text, &s); err != nil {
			t.Fatal(err)
		}
		if a.age != nil {
			a.age(minute, &s)
			s.Health = node.Assess((*node.Status)(&s))
		}
		seen := map[string]string{`up{job="prime"}`: "1"}
		if a.down && minute > 0 {
			seen = map[string]string{`up{job="prime"}`: "0"}
		} else {
			a.scrape(t, minute, s, seen)
		}
		for name, value := range seen {
			for len(values[name]) < minute {
				values[name] = append(values[name], "_")
			}
			values[name] = append(values[name], value)
		}
	}
	var list []map[string]string
	for name, v := range values {
		list = append(list, map[string]string{"series": name, "values": strings.Join(v, " ")})
	}
	return list
}

// scrape adds the metrics of one minute. The calendar of promtool begins with the test, in 1970.
func (a *ageing) scrape(t *testing.T, minute int, s prime.Status, seen map[string]string) {
	t.Helper()
	began := float64(time.Now().Unix())
	source := newSource(stub(func() prime.Status { return s }))
	memory := a.memory
	if memory == "" {
		memory = "1000000000"
	}
	source.machine = fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal: " + memory + " kB\n")},
		"proc/self/status": {Data: []byte("RssAnon: 4000 kB\nRssFile: 1000 kB\n")}}
	if a.mute && minute > 0 {
		source.asked = &question{done: make(chan struct{})}
		source.patience = time.Nanosecond
	}
	for _, line := range strings.Split(get(t, newHandler(source), "/metrics", http.StatusOK), "\n") {
		name, value, ok := strings.Cut(line, "} ")
		if name += "}"; !ok {
			name, value, ok = strings.Cut(line, " ")
		}
		if !ok || strings.HasPrefix(line, "#") {
			continue
		}
		if strings.HasPrefix(name, "prime_checkpoint_stable_timestamp") {
			at, err := strconv.ParseFloat(value, 64)
			if err != nil {
				t.Fatal(err)
			}
			value = fmt.Sprint(max(0, at-began))
		}
		if labelled := strings.Replace(name, "{", `{job="prime",`, 1); labelled != name {
			name = labelled
		} else {
			name += `{job="prime"}`
		}
		seen[name] = value
	}
}

// get asks a handler for a page.
func get(t *testing.T, h http.Handler, path string, want int) string {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
	if w.Code != want {
		t.Fatalf("%s: %d, want %d: %s", path, w.Code, want, w.Body)
	}
	body, err := io.ReadAll(w.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

// TestEveryAlert: each is fired by an ageing, and docs/operate/monitoring.md says what to do.
func TestEveryAlert(t *testing.T) {
	t.Parallel()
	rules, err := os.ReadFile(filepath.Join(monitoring, "alerts.yml"))
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join("..", "docs/operate/monitoring.md"))
	if err != nil {
		t.Fatal(err)
	}
	names := regexp.MustCompile(`- alert: (\w+)`).FindAllSubmatch(rules, -1)
	if len(names) < 10 {
		t.Fatalf("only %d alerts are found", len(names))
	}
	for _, m := range names {
		name := string(m[1])
		if !slices.ContainsFunc(ageings, func(a ageing) bool { return slices.Contains(a.alerts, name) }) &&
			classicFaults[name] == nil && proxyFaults[name] == nil &&
			!slices.ContainsFunc(frontendFaults, func(f frontendFault) bool { return f.alert == name }) {
			t.Errorf("nothing that ages fires %s", name)
		}
		if !bytes.Contains(page, []byte("\n### "+name+"\n")) || !bytes.Contains(rules,
			[]byte("docs/operate/monitoring.md#"+strings.ToLower(name)+"\n")) {
			t.Errorf("%s does not lead to a section of docs/operate/monitoring.md", name)
		}
	}
}
