package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/monitor"
)

func TestStatusWait(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "demo")
	mustWithoutTolerance(t, "init", "--dir", dir, "--f", "0", "--base-port", strconv.Itoa(freePorts(t, 2)))
	r1 := filepath.Join(dir, "r1")
	stopped := command("status", "--dir", dir, "--wait", "--timeout", "1ns")
	wantResult(t, stopped, exitFailed, "not healthy after 1ns: r1 is stopped; ")
	if !strings.Contains(stopped.out, "r1: start it with") {
		t.Errorf("the status is missing after the timeout:\n%s", stopped.out)
	}
	wantResult(t, command("status", "--dir", dir, "--timeout", "1s"), exitUsage, "add --wait")
	wantResult(t, command("status", "--dir", dir, "--wait", "--timeout", "0s"), exitUsage, "positive duration")
	wantResult(t, command("status", "--dir", filepath.Join(dir, "r9"), "--wait"), exitUsage, "does not exist")

	cluster, replica := make(chan result, 1), make(chan result, 1)
	go func() { cluster <- command("status", "--dir", dir, "--wait", "--json") }()
	go func() { replica <- command("status", "--dir", r1, "--wait", "--json") }()
	openReplica(t, r1)
	if r := <-cluster; r.code != exitDone || decode[overview](t, r.out).Replicas[0].Health != monitor.OK {
		t.Errorf("cluster: exit %d\n%s%s", r.code, r.out, r.err)
	}
	if r := <-replica; r.code != exitDone || decode[prime.Status](t, r.out).Health.Condition != monitor.OK {
		t.Errorf("replica: exit %d\n%s%s", r.code, r.out, r.err)
	}
}

// TestStatusWaitWithoutQuorum: a replica that responds is not healthy for that alone.
func TestStatusWaitWithoutQuorum(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "demo")
	must(t, "init", "--dir", dir, "--base-port", strconv.Itoa(freePorts(t, 8)))
	r1 := filepath.Join(dir, "r1")
	openReplica(t, r1)
	r := command("status", "--dir", r1)
	if r.code != exitFailed || r.out == "" || !strings.Contains(r.err, "not healthy: the replica is ") {
		t.Errorf("%+v", r)
	}
	r = command("status", "--dir", r1, "--json")
	if r.code != exitDone || !strings.Contains(r.out, `"condition"`) || strings.Contains(r.out, `"condition": "ok"`) {
		t.Errorf("--json: %+v", r)
	}
	wantResult(t, command("status", "--dir", r1, "--json", "--wait", "--timeout", "1ns"), exitFailed, "not healthy")
	wantResult(t, command("status", "--dir", r1, "--wait", "--timeout", "1ns"), exitFailed, "1ns: the replica is ")
}

func TestAwaitHealth(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		probe := func(context.Context) ([]string, error) {
			if time.Since(start) < time.Minute {
				return []string{"r2 is starting"}, nil
			}
			return nil, nil
		}
		problems, err := awaitHealth(t.Context(), time.Second, probe)
		if len(problems) != 1 || err != nil || time.Since(start) != time.Second {
			t.Errorf("timeout: %q, %v after %s", problems, err, time.Since(start))
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := awaitHealth(ctx, time.Hour, probe); !errors.Is(err, context.Canceled) {
			t.Errorf("interrupted: %v", err)
		}
		problems, err = awaitHealth(t.Context(), time.Hour, probe)
		if problems != nil || err != nil || time.Since(start) != time.Minute {
			t.Errorf("recovery: %q, %v after %s", problems, err, time.Since(start))
		}
	})
}

func TestClusterProblems(t *testing.T) {
	t.Parallel()
	warn := func(name string) func(*standing) {
		return func(s *standing) {
			s.Troubles = []prime.Trouble{{Name: name}}
			s.votes = &prime.CheckpointVotes{Differ: name == "states-differ", Overdue: name == "checkpoint-overdue"}
		}
	}
	for _, c := range []struct {
		change func(*standing)
		want   string
	}{
		{func(*standing) {}, ""},
		{func(s *standing) { *s = standing{State: stateStopped} }, ""}, // a removed replica
		{func(s *standing) { s.Answers, s.State = false, stateAway }, "r2 is away"},
		{func(s *standing) { s.State, s.Health = "renewing: waits for r3", "" }, "r2 is renewing"},
		{func(s *standing) { s.Health = monitor.Busy }, "r2 is busy"},
		{func(s *standing) { s.Behind = 70 }, "r2 is 70 ordinals behind"},
		{warn("disk-space"), ""},
		{warn("states-differ"), "r2 has the warning states-differ"},
		{warn("checkpoint-overdue"), "r2 has the warning checkpoint-overdue"},
		{func(s *standing) { s.Epoch = 1 }, "r2 is still in epoch 1"},
		{func(s *standing) { s.Epoch = 3 }, "r2 reports epoch 3, which cannot be verified from cluster.toml"},
		{func(s *standing) { s.Connected = 3 }, "r2 is connected to 3 of 4"},
	} {
		s := standing{Replica: 2, Answers: true, State: "running", Health: monitor.OK, Epoch: 2, Connected: 4}
		c.change(&s)
		o := overview{members: 4, Replicas: []standing{s}, config: config.Cluster{Epoch: 2}}
		o.Replicas[0].compare(o.config)
		if got := strings.Join(o.problems(), ", "); got != c.want {
			t.Errorf("%+v: %q, want %q", s, got, c.want)
		}
	}
}

func TestWaitEndsAtTheGoal(t *testing.T) {
	t.Parallel()
	var goal catchUpGoal
	for i, step := range []struct {
		problems       []string
		r1, r2, target uint64 // target is what r2 knows of its peers
		want           string
	}{
		{nil, 17, 4, 0, "r2 is at ordinal 4 of 17"},
		{nil, 30, 16, 30, "r2 is at ordinal 16 of 17"},
		{[]string{"r2 is busy"}, 40, 20, 40, "r2 is busy"},
		{nil, 50, 20, 52, "r1 is at ordinal 50 of 52, r2 is at ordinal 20 of 52"},
		{nil, 60, 52, 60, ""},
	} {
		got := goal.check(step.problems, standing{Replica: 1, Ordinal: step.r1},
			standing{Replica: 2, Ordinal: step.r2, target: step.target})
		if strings.Join(got, ", ") != step.want {
			t.Errorf("step %d: %q, want %q", i, got, step.want)
		}
	}
}

// TestQuorumLossWithUnreachableMachines: the remedy appears only if starting local replicas cannot restore the quorum.
func TestQuorumLossWithUnreachableMachines(t *testing.T) {
	t.Parallel()
	for states, want := range map[string]bool{
		"disconnected disconnected away away":    true,
		"disconnected disconnected stopped away": false,
		"away away away away":                    false,
	} {
		o := overview{Quorum: 3, MayFail: -1, members: 4}
		for i, state := range strings.Fields(states) {
			o.Replicas = append(o.Replicas, standing{Replica: i + 1, State: state})
			if state == "disconnected" {
				o.Answering++
			}
		}
		if notes := strings.Join(o.notes(), "\n"); strings.Contains(notes, "--survivors") != want {
			t.Errorf("%s:\n%s", states, notes)
		}
	}
}

// A second prime init with the same public key files creates another cluster, whose clients the replicas reject.
func TestStatusOfAnotherCluster(t *testing.T) {
	t.Parallel()
	dir, remote := filepath.Join(t.TempDir(), "demo"), t.TempDir()
	mustWithoutTolerance(t, "init", "--dir", dir, "--f", "0", "--base-port", strconv.Itoa(freePorts(t, 2)))
	openReplica(t, filepath.Join(dir, "r1"))
	must(t, "status", "--dir", dir, "--wait")
	other, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
	other.ID[0]++
	for _, dir := range []string{remote, dir} {
		if err := errors.Join(err, os.WriteFile(filepath.Join(dir, config.ClusterFile), other.Encode(), 0o644)); err != nil {
			t.Fatal(err)
		}
		wantResult(t, command("status", "--dir", dir), exitFailed, "r1 has another cluster ID")
		wantResult(t, command("status", "--dir", dir, "--wait", "--timeout", "1ns"), exitFailed, "r1 has another cluster ID")
	}
}

// An idle replica whose application has exited would get no update executed.
func TestStatusWithoutApplication(t *testing.T) {
	t.Parallel()
	if h := (&monitor.Work{Detached: true}).Assess(); h.Condition != monitor.Unavailable {
		t.Errorf("%+v", h)
	}
}

func TestForcedChangeIsAdvisedOnlyForQuorumLoss(t *testing.T) {
	t.Parallel()
	away, other := standing{Replica: 3, State: stateAway}, standing{Replica: 4, State: stateAway, otherKey: true}
	for name, o := range map[string]overview{
		"another cluster on the ports": {Replicas: []standing{other, other, other, other}},
		"an outdated cluster.toml":     {Answering: 1, Replicas: []standing{{Replica: 1, mismatch: "x"}, other, other}},
		"replacements not yet started": {Answering: 2, Replicas: []standing{away, away},
			config: config.Cluster{Survivors: [32]byte{1}}},
	} {
		o.Quorum, o.MayFail, o.members = 3, -1, 4
		if notes := strings.Join(o.notes(), "\n"); strings.Contains(notes, "--survivors") {
			t.Errorf("%s:\n%s", name, notes)
		}
	}
}

// A quorum of replicas that missed a forced reconfiguration could resume the old epoch.
func TestAbsentReplicasAreNotStartedTogether(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "demo")
	must(t, "init", "--dir", dir, "--base-port", strconv.Itoa(freePorts(t, 8)))
	file := filepath.Join(dir, config.ClusterFile)
	forced, err := config.LoadCluster(file)
	forced.Epoch, forced.Survivors = 2, [32]byte{1}
	if err := errors.Join(err, os.WriteFile(file, forced.Encode(), 0o644)); err != nil {
		t.Fatal(err)
	}
	r := command("status", "--dir", dir)
	if strings.Contains(r.out, "start it with") || strings.Count(r.out, "has missed a forced reconfiguration") != 4 {
		t.Errorf("%+v", r)
	}
}
