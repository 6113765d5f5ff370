package admin

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/node"
)

// inOrder is the status of a replica with which nothing is wrong.
func inOrder() prime.Status {
	return prime.Status{Replica: 2, State: node.StateRunning, Connected: 4, Installed: true, Executed: 900,
		Ages: node.Ages{Quorum: 3, DeliverBytes: 1000, BehindOrdinals: 128}}
}

// TestReadiness: a replica is ready while it is in order and not behind; otherwise the answer is 503 with every reason.
func TestReadiness(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		change func(s *prime.Status)
		why    string // in the answer of /readyz; empty: it is ready
		ended  bool   // and so /healthz says no
	}{
		"in order":            {change: func(*prime.Status) {}},
		"a little behind":     {change: func(s *prime.Status) { s.CatchUp.Target = 1000 }},
		"one peer is missing": {change: func(s *prime.Status) { s.Connected = 3 }},
		"behind":              {change: func(s *prime.Status) { s.CatchUp.Target = 2000 }, why: "1100 ordinals behind"},
		"behind within a large window": {
			change: func(s *prime.Status) { s.CatchUp.Target, s.Ages.BehindOrdinals = 2000, 1100 }},
		"alone": {change: func(s *prime.Status) { s.Connected = 1 },
			why: "connected to 1 replicas, itself included, and needs 3"},
		"changing views": {change: func(s *prime.Status) { s.Installed, s.View = false, 7 },
			why: "view 7 is being installed"},
		"restoring": {change: func(s *prime.Status) { s.State = node.StateRestoring + ": 40 % of the log" },
			why: "restoring: 40 % of the log"},
		"draining": {change: func(s *prime.Status) { s.State = node.StateDraining }, why: "draining"},
		"excluded": {change: func(s *prime.Status) { s.Excluded = "it lied" },
			why: "exclude this one: it lied"},
		"slow application": {change: func(s *prime.Status) { s.Application.BacklogBytes = 1001 },
			why: "behind by 1001 bytes"},
		"lost application": {change: func(s *prime.Status) { s.State = node.StateApplicationFailed + ": why" },
			why: "application-failed: why"},
		"slow disk":       {change: func(s *prime.Status) { s.Work.FileS, s.Work.LogS = 9, 9 }},
		"hung checkpoint": {change: func(s *prime.Status) { s.Work.FileS = 3600 }, why: "the disk does not respond"},
		"hung snapshot":   {change: func(s *prime.Status) { s.Work.CheckpointS = 3600 }, why: "has not advanced"},
		"long log write":  {change: func(s *prime.Status) { s.Work.LogS = 3600 }, why: "write-ahead log"},
		"hung log":        {change: func(s *prime.Status) { s.Work.FileS, s.Work.LogS = 120, 120 }, why: "disk", ended: true},
		"hung application": {change: func(s *prime.Status) { s.Work.Call, s.Work.CallS = "Deliver", 3600 },
			why: "from Deliver for 3600 s"},
		"long restore": {change: func(s *prime.Status) { s.Work.Restoring, s.Work.CallS = true, 3600 }, why: "restoring"},
		"brief freeze": {change: func(s *prime.Status) { s.Work.BacklogS, s.Work.BacklogWorkS = 0.6, 500 }},
		"backlog":      {change: func(s *prime.Status) { s.Work.BacklogS, s.Work.BacklogWorkS = 1, 4 }, why: "4 s behind"},
		"stalled": {change: func(s *prime.Status) { s.Work.UpdatesS, s.Work.OrderingS = 3600, 3600 },
			why: "executed nothing"},
		"ignored": {change: func(s *prime.Status) { s.Work.UpdatesS = 15 }, why: "none of this replica's updates"},
		"crashed": {change: func(s *prime.Status) { s.State = node.StateCrashed + ": log" }, why: "crashed: log",
			ended: true},
		"closed": {change: func(s *prime.Status) { s.State = node.StateClosed }, why: "closed", ended: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := inOrder()
			test.change(&s)
			h := Handler(stub(func() prime.Status { return s }))
			ready, healthy := http.StatusOK, http.StatusOK
			if test.why != "" {
				ready = http.StatusServiceUnavailable
			}
			if test.ended {
				healthy = http.StatusServiceUnavailable
			}
			if text := get(t, h, "/readyz", ready); !strings.Contains(text, test.why) || test.why == "" && text != "ok\n" {
				t.Errorf("/readyz says %q, want %q", text, test.why)
			}
			get(t, h, "/healthz", healthy)
			var v verdict
			if err := json.Unmarshal([]byte(get(t, h, "/readyz?format=json", ready)), &v); err != nil {
				t.Fatal(err)
			}
			if v.OK != (test.why == "") || v.Replica != 2 || v.State != s.State || v.Reasons == nil ||
				len(v.Reasons) == 0 != v.OK {
				t.Errorf("/readyz says %+v as JSON", v)
			}
		})
	}
}

// TestReplicaThatHangs: whoever asks hears so, and however many ask, the replica is asked once.
func TestReplicaThatHangs(t *testing.T) {
	t.Parallel()
	var asked atomic.Int32
	wake := make(chan struct{})
	source := newSource(stub(func() prime.Status {
		asked.Add(1)
		<-wake
		return inOrder()
	}))
	source.patience = time.Millisecond
	h := newHandler(source)
	for range 5 {
		for _, path := range []string{"/", "/healthz", "/readyz"} {
			if text := get(t, h, path, http.StatusServiceUnavailable); !strings.Contains(text, "has not answered for 1ms") {
				t.Errorf("%s says %q", path, text)
			}
		}
		if text := get(t, h, "/metrics", http.StatusOK); !strings.Contains(text, "\nprime_answering 0\n") ||
			strings.Contains(text, "prime_ready") {
			t.Errorf("/metrics says %s", text)
		}
	}
	if n := asked.Load(); n != 1 {
		t.Errorf("the replica was asked %d times at once", n)
	}
	close(wake)
	source.patience = patience
	get(t, h, "/readyz", http.StatusOK)
}

// TestPages: people get text, programs JSON, and nobody can do more than read.
func TestPages(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	s := inOrder()
	s.Storage = node.Storage{LogBytes: 3 << 19, MaxBytes: 16 << 30}
	s.Peers = append(s.Peers, start(t)[0].Status().Peers...)
	s.Peers[0].Connected, s.Peers[0].Why = false, "<script>refused</script>"
	h := Handler(stub(func() prime.Status { return s }))
	page := get(t, h, "/", http.StatusOK)
	if !strings.Contains(page, "r2 is") || !strings.Contains(page, "&lt;script&gt;refused") ||
		strings.Contains(page, "<script>") {
		t.Errorf("the page is %s", page)
	}
	if !strings.Contains(page, "1.5 MiB<small>of 16.0 GiB") {
		t.Errorf("the page does not say how large the log is: %s", page)
	}
	s.Storage = node.Storage{Mode: "durable", Without: "none until it has a new session key"}
	without := Handler(stub(func() prime.Status { return s })) // the other one has asked a moment ago
	if page := get(t, without, "/", http.StatusOK); !strings.Contains(page, s.Storage.Without) {
		t.Errorf("the page does not say why there is no log: %s", page)
	}
	var whole prime.Status
	if err := json.Unmarshal([]byte(get(t, h, "/?format=json", http.StatusOK)), &whole); err != nil ||
		whole.Executed != s.Executed {
		t.Errorf("as JSON: %+v, %v", whole, err)
	}
	get(t, h, "/readyz/more", http.StatusNotFound)
	for _, method := range []string{http.MethodPost, http.MethodPut, http.MethodDelete} {
		for _, path := range []string{"/", "/metrics", "/healthz", "/readyz"} {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest(method, path, strings.NewReader("x")))
			if w.Code != http.StatusMethodNotAllowed {
				t.Errorf("%s %s: %d", method, path, w.Code)
			}
		}
	}
}

// TestMetricsFollowConventions: promtool has no objection to names, units and texts.
func TestMetricsFollowConventions(t *testing.T) {
	t.Parallel()
	tool := promtool(t)
	check := exec.Command(tool, "check", "metrics")
	check.Stdin = strings.NewReader(get(t, Handler(start(t)[1]), "/metrics", http.StatusOK))
	if out, err := check.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("%v: %s", err, out)
	}
	check = exec.Command(tool, "check", "metrics")
	check.Stdin = strings.NewReader("# TYPE updates counter\nupdates 1\n")
	if _, err := check.CombinedOutput(); !errors.As(err, new(*exec.ExitError)) {
		t.Errorf("promtool lets everything pass: %v", err)
	}
}

func TestReadinessNeedsVotes(t *testing.T) {
	t.Parallel()
	s := inOrder()
	h := func() http.Handler { return Handler(stub(func() prime.Status { return s })) }
	s.NonVotingPeers = []int{3}
	get(t, h(), "/readyz", http.StatusOK)
	s.NonVotingPeers = []int{3, 4}
	if text := get(t, h(), "/readyz", http.StatusServiceUnavailable); !strings.Contains(text, "check r3 r4") {
		t.Errorf("/readyz says %q", text)
	}
	get(t, h(), "/healthz", http.StatusOK)

	s = inOrder()
	s.Health.Add(prime.HealthUnavailable, "a cause that no other field of the status shows")
	get(t, h(), "/readyz", http.StatusServiceUnavailable)
}
