package main

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
)

// TestChange changes settings one after the other: first with the newest cluster.toml, then with one that is old.
func TestChange(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	first, err := os.ReadFile(c.path(config.ClusterFile))
	if err != nil {
		t.Fatal(err)
	}
	r := c.change("limits.sessions=30000")
	want := "epoch: 1 → 2\nlimits.sessions: 65536 → 30000\nepoch 2 is running\n"
	if r.code != exitDone || r.out != want {
		t.Fatalf("exit %d\n%s\n%s", r.code, r.out, r.err)
	}
	for _, says := range []string{"r4  epoch 1  version 1.1", "r4 voted for the change", "is committed",
		"is running epoch 2"} {
		if !strings.Contains(r.err, says) {
			t.Errorf("no %q in\n%s", says, r.err)
		}
	}
	now, err := config.LoadCluster(c.path(config.ClusterFile))
	if err != nil || now.Digest() != c.now().Digest() || now.Limits.Sessions != 30000 {
		t.Errorf("the operator's copy: %+v, %v", now, err)
	}
	old := c.path(config.ClusterFile + ".epoch-1")
	if kept, err := os.ReadFile(old); err != nil || !bytes.Equal(kept, first) {
		t.Errorf("the former copy: %v", err)
	}
	if r = c.change("--dir", old, "--json", "limits.sessions=20000"); r.code != exitDone {
		t.Fatalf("exit %d\n%s", r.code, r.err)
	}
	v := decode[changeView](t, r.out)
	if v.Outcome != "running" || v.Epoch != 3 || len(v.Replicas) != 4 || len(v.Left) != 0 || len(v.Differences) != 2 ||
		v.Differences[1] != (config.Difference{Setting: "limits.sessions", From: "30000", To: "20000"}) {
		t.Errorf("%+v", v)
	}
	log := decode[[]loggedChange](t, must(t, "change", "log", "--dir", c.dir, "--json"))
	if len(log) != 2 || log[0].Epoch != 2 || !log[0].Known || log[1].Epoch != 3 || !log[1].Known ||
		len(log[1].Changed) != 2 ||
		log[1].Kind != "change" || len(log[1].Operators) != 1 || log[1].Until == nil || log[1].Began != nil {
		t.Errorf("%+v", log)
	}
	text := must(t, "change", "log", "--dir", c.dir)
	if !strings.Contains(text, "epoch 3, committed before ") ||
		!strings.Contains(text, ", signed by "+log[1].Operators[0][:16]+
			"\n  limits.sessions: 30000 → 20000\n") {
		t.Error(text)
	}
}

// TestReturningReplica: a replica that has left does not come back with the key that it had, and one that is there is
// not added again.
func TestReturningReplica(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 1))
	c.away(2, 5)
	_, first := c.newReplica(t)
	for range 2 { // the second time is that after a Ctrl-C
		if r := c.change("--replace-replica", first); r.code != exitDone || c.now().Epoch != 2 {
			t.Fatalf("exit %d, epoch %d\n%s%s", r.code, c.now().Epoch, r.out, r.err)
		}
	}
	_, second := c.newReplica(t)
	if r := c.change("--replace-replica", second); r.code != exitDone {
		t.Fatalf("exit %d\n%s%s", r.code, r.out, r.err)
	}
	r := c.change("--replace-replica", first)
	says := "r2 has the key of a replica that was a member in epoch 2"
	if r.code != exitUsage || !strings.Contains(r.err, says) || c.now().Epoch != 3 {
		t.Errorf("exit %d\n%s%s", r.code, r.out, r.err)
	}
}

// TestDecisionThatIsKeptBack: a replica that does not submit the decision does not keep the cluster from changing.
func TestDecisionThatIsKeptBack(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	c.seats[0].decide = func() error { return errors.New("not now") }
	r := c.change("limits.sessions=30000")
	if r.code != exitDone || !strings.Contains(r.err, "r1 did not confirm the change: not now\nthe change is committed") {
		t.Errorf("exit %d\n%s", r.code, r.err)
	}
}

// newReplica makes the folder of a new r2, whose port for clients is the fifth, and returns it and its public file.
func (c *changeable) newReplica(t *testing.T) (folder, public string) {
	t.Helper()
	folder = filepath.Join(t.TempDir(), "r2")
	must(t, "keygen", "--dir", folder, "--id", "2", "--base-port", "7200")
	public = filepath.Join(folder, "r2.public.toml")
	text, err := os.ReadFile(public)
	if err != nil {
		t.Fatal(err)
	}
	text = bytes.Replace(text, []byte("127.0.0.1:7203"), []byte(c.ports.Replicas[4].Address), 1)
	if err := os.WriteFile(public, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return folder, public
}

// TestReplaceReplica is the flow of docs/operate/reconfigure.md for a replica whose machine is gone.
func TestReplaceReplica(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 1))
	c.away(2, 5)
	folder, public := c.newReplica(t)
	r := c.change("--replace-replica", public)
	for _, says := range []string{
		"r2.public_key: ", "\nepoch 2 is running\nr2 is new: copy ", "\nr2 at 127.0.0.1:7102 was removed",
	} {
		if r.code != exitDone || !strings.Contains(r.out, says) {
			t.Fatalf("exit %d, no %q in\n%s%s", r.code, says, r.out, r.err)
		}
	}
	out := must(t, "join", "--dir", folder, "--running", c.path(config.ClusterFile), "--app=echo", "--preset=lan",
		"--json")
	joined := decode[clusterView](t, out)
	if digest := c.now().Digest(); joined.Digest != hex.EncodeToString(digest[:]) {
		t.Errorf("joined %+v", joined)
	}
	must(t, "config", "check", "--dir", folder)
	operators, err := reconfig.ReadOperators(folder)
	if err != nil || operators.Quorum != 1 || len(operators.Keys) != 1 {
		t.Errorf("its operators: %v, %v", operators, err)
	}
}

// TestMoreAndFewerReplicas: a cluster grows only as far as its next epoch has a quorum at once.
func TestMoreAndFewerReplicas(t *testing.T) {
	t.Parallel()
	grown := func(away ...int) (*changeable, result) {
		c := serveChangeable(t, group.MustNew(2, 0))
		args := []string{"f=2"}
		for id := 5; id <= 7; id++ {
			file := c.path(group.ID(id).String() + ".public.toml")
			if err := os.WriteFile(file, c.public(id-1).EncodePublic(), 0o600); err != nil {
				t.Fatal(err)
			}
			args = append(args, "--add-replica", file)
		}
		c.change(append(args, "--out", c.path("more.json"))...)
		d, err := clusterdir.ReadChange(c.path("more.json"))
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range c.seats[4:] { // they join with that file
			s.mu.Lock()
			s.runs = d.Change.Next
			s.mu.Unlock()
		}
		c.away(away...)
		return c, c.change(args...)
	}
	c, r := grown(5, 6, 7)
	if says := "needs 5 of its 7 replicas, but only 4 would be available"; r.code != exitFailed ||
		!strings.Contains(r.err, says) ||
		c.changes() > 0 {
		t.Errorf("exit %d\n%s", r.code, r.err)
	}
	if c, r = grown(); r.code != exitDone {
		t.Fatalf("exit %d\n%s", r.code, r.err)
	}
	r = c.change("f=1", "--remove-replica", "r2,r3,r6")
	for _, says := range []string{"\nr7.id: 7 → 2\n", "\nr7 is now r2\n", "\nr5 is now r3\n", "was removed: stop it\n"} {
		if r.code != exitDone || !strings.Contains(r.out, says) {
			t.Errorf("exit %d, no %q in\n%s%s", r.code, says, r.out, r.err)
		}
	}
}

// TestSeveralOperators passes a change from one operator to the next.
func TestSeveralOperators(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	c.install(2, "", "bob")
	bob, mallory := c.path("bob.key"), c.path("mallory.key")
	file, late := c.path("change.json"), c.path("late.json")
	if err := errors.Join(config.WriteOperatorKey(bob, gatewaytest.Key("bob")),
		config.WriteOperatorKey(mallory, gatewaytest.Key("mallory"))); err != nil {
		t.Fatal(err)
	}
	sign := []string{"change", "sign", "--dir", c.dir, "--yes", file, "--operator-key"}
	submit := []string{"change", "submit", "--dir", c.dir, "--yes", file}
	for _, step := range []struct {
		args []string
		code int
		says string
	}{
		{append(c.words(), "name=other", "--out", file), exitDone, "nothing has changed yet\nnext: prime change sign "},
		{append(c.words(), "name=other", "--out", file), exitUsage, "already exists and was not modified"},
		{submit, exitUsage, "1 operators have signed, but the cluster requires 2"},
		{append(sign, mallory), exitUsage, "is not an operator of this cluster"},
		{append(sign, bob), exitDone, "\nsigned; nothing has changed yet\nnext: prime change submit "},
		{submit, exitDone, "name: test → other\nepoch: 1 → 2\nvalid until: "},
		{submit, exitDone, "epoch 2 is already running\n"},
		{append(sign, bob), exitDone, "epoch 2 is already running\n"},
		{append(c.words(), "name=late", "--out", late, "--valid", "1ns"), exitDone, "nothing has changed yet"},
		{[]string{"change", "submit", "--dir", c.dir, "--yes", late}, exitUsage, "with a longer --valid"},
	} {
		if r := command(step.args...); r.code != step.code || !strings.Contains(r.out+r.err, step.says) {
			t.Fatalf("%v: exit %d, want %d and %q\n%s%s", step.args, r.code, step.code, step.says, r.out, r.err)
		}
	}
	if c.changes() != 1 {
		t.Errorf("%d changes were decided", c.changes())
	}
}

// TestChangesThatCannotBe: each is refused with what to do, and nothing is decided.
//
//make:test-slow
func TestChangesThatCannotBe(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	const setting = "limits.ordinal_window=32"
	away := func(ids ...int) func(*changeable) { return func(c *changeable) { c.away(ids...) } }
	for name, c := range map[string]struct {
		before func(*changeable)
		args   []string
		code   int
		says   string
	}{
		"no such setting":  {nil, []string{"limits.session=1"}, exitUsage, "did you mean limits.sessions?"},
		"no such replica":  {nil, []string{setting, "--absent", "r9"}, exitUsage, "--absent: r9 is not a replica"},
		"no replica":       {nil, []string{setting, "--absent", "all"}, exitUsage, "not a replica name, such as r3"},
		"no such client":   {nil, []string{"--add-client", "abc"}, exitUsage, "neither a public key"},
		"no such operator": {nil, []string{"--remove-operator", strings.Repeat("ab", 32)}, exitUsage, "is not an operator"},
		"few operators": {nil, []string{"--quorum", "2"}, exitUsage,
			"quorum: a quorum of 2 is impossible with 1 operators"},
		"a stranger's key": {func(c *changeable) { c.install(1, "alice") }, []string{setting}, exitUsage,
			"is not an operator of this cluster"},
		"several operators": {func(c *changeable) { c.install(2, "alice", "") }, []string{setting}, exitUsage,
			"--out: 2 operators have to sign"},
		"no key": {nil, []string{setting, "--operator-key", "nowhere.key"}, exitUsage,
			"nowhere.key: it does not exist; correct the path; prime operators keygen makes"},
		"no operators": {func(c *changeable) { c.install(0) }, []string{setting}, exitFailed, "run prime operators"},
		"one is away":  {away(4), []string{setting}, exitFailed, "or add --absent r4 to proceed"},
		"two are away": {away(2, 4), []string{setting}, exitFailed, "needs the votes of 3 replicas, but only 2 can vote"},
		"three are away": {away(1, 2, 3), []string{setting}, exitFailed,
			"fewer than 2 replicas agree on the current configuration"},
		"an old program": {func(c *changeable) { c.seats[2].rules = 1 }, []string{setting}, exitFailed,
			"r3: its binary supports only protocol versions (rules) 1 to 1; upgrade it"},
		"a replica finds a fault": {func(c *changeable) {
			c.seats[2].vote = func() error { return errors.New("the disk is full") }
		}, []string{setting}, exitFailed, "r3 did not vote for the change: the disk is full"},
		"another change is on its way": {func(c *changeable) { c.seats[1].busy = true }, []string{setting},
			exitFailed, "r2: another change is ending its epoch"},
		"another cluster.toml": {func(c *changeable) {
			for _, s := range c.seats {
				s.runs.Limits.Sessions--
			}
		}, []string{setting}, exitUsage, "get the current files from an operator"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := serveChangeable(t, group.MustNew(1, 0))
			if c.before != nil {
				c.before(cluster)
			}
			r := cluster.change(c.args...)
			if r.code != c.code || !strings.Contains(r.err, c.says) || strings.Count(r.err, "prime: ") != 1 {
				t.Errorf("exit %d, want %d and %q\n%s", r.code, c.code, c.says, r.err)
			}
			if cluster.changes() > 0 {
				t.Error("the cluster has changed")
			}
		})
	}
}

// TestChangeWithoutTerminal: where there is no terminal, a script has to say that it means it, and everybody may look.
func TestChangeWithoutTerminal(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	args := []string{"change", "--dir", c.dir, "--operator-key", c.path("operator.key"), "k=0", "name=other"}
	if r := command(args...); r.code != exitUsage || !strings.Contains(r.err, "add --yes") {
		t.Errorf("exit %d\n%s", r.code, r.err)
	}
	r := command("change", "--dir", c.dir, "k=0", "name=other", "--dry-run")
	if r.code != exitDone || !strings.Contains(r.out, "name: test → other\nepoch: 1 → 2\nnothing has changed\n") {
		t.Errorf("exit %d\n%s%s", r.code, r.out, r.err)
	}
	if r = c.change("name=test"); r.code != exitDone || !strings.Contains(r.out, "nothing to change") || c.changes() > 0 {
		t.Errorf("exit %d\n%s%s", r.code, r.out, r.err)
	}
}

func TestAnswers(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"y\n": true, " Yes \r\n": true, "yes": true, "\n": false, "": false, "no\n": false, "yo\n": false,
	} {
		if got, err := answered(t.Context(), strings.NewReader(text)); err != nil || got != want {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	in, _ := net.Pipe() // on which nothing comes
	defer in.Close()
	if _, err := answered(ctx, in); !errors.Is(err, context.Canceled) {
		t.Errorf("after Ctrl-C: %v", err)
	}
}

// canceling ends a command as Ctrl-C does, when it says something.
type canceling struct {
	bytes.Buffer
	word   string
	cancel context.CancelFunc
}

func (c *canceling) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte(c.word)) {
		c.cancel()
	}
	return c.Buffer.Write(b)
}

// TestStoppedChange: whoever stops the command is told whether the cluster changes.
func TestStoppedChange(t *testing.T) {
	t.Parallel()
	for word, c := range map[string]struct {
		says    string
		changes bool
	}{
		"version 1.1": {"interrupted before the change was committed: nothing has changed", false},
		"r2 voted": {", unless another change is committed first; repeat the command with --dry-run to see " +
			"whether it took effect",
			false},
		"change is committed": {"interrupted after the change was committed: the cluster applies it automatically; " +
			"repeat the command to list the remaining steps and update your cluster.toml", true},
	} {
		t.Run(word, func(t *testing.T) {
			t.Parallel()
			cluster := serveChangeable(t, group.MustNew(1, 0))
			ctx, cancel := context.WithCancel(t.Context())
			err := &canceling{word: word, cancel: cancel}
			code := runContext(ctx, append(cluster.words(), "name=other"), strings.NewReader(""), new(bytes.Buffer), err)
			if code != exitFailed || !strings.HasSuffix(err.String(), c.says+"\n") || (cluster.changes() > 0) != c.changes {
				t.Errorf("exit %d, %d changes\n%s", code, cluster.changes(), err)
			}
		})
	}
}

// TestChangeAfterItsCommand: the command ends when the change is decided, before the next epoch runs. Given again, it
// says what is left to do, and the new replica can join by the cluster.toml that it writes.
func TestChangeAfterItsCommand(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 1))
	c.away(2, 5)
	folder, public := c.newReplica(t)
	ctx, cancel := context.WithCancel(t.Context())
	args := append(c.words(), "--replace-replica", public)
	said := &canceling{word: "change is committed", cancel: cancel}
	if code := runContext(ctx, args, strings.NewReader(""), new(bytes.Buffer), said); code != exitFailed {
		t.Fatalf("exit %d\n%s", code, said)
	}
	copied := func() uint32 {
		cluster, err := config.LoadCluster(c.path(config.ClusterFile))
		if err != nil {
			t.Fatal(err)
		}
		return cluster.Epoch
	}
	const left = "\nr2 is new: copy "
	r := command(append(args, "--dry-run")...)
	if r.code != exitDone || !strings.Contains(r.out, "without --dry-run to update it") || copied() != 1 {
		t.Errorf("only looking: exit %d, and the copy is of epoch %d\n%s%s", r.code, copied(), r.out, r.err)
	}
	r = command(args...)
	if r.code != exitDone || !strings.Contains(r.out, "nothing to change") || !strings.Contains(r.out, left) ||
		copied() != 2 || c.changes() != 1 {
		t.Errorf("exit %d, %d changes, and the copy is of epoch %d\n%s%s", r.code, c.changes(), copied(), r.out, r.err)
	}
	must(t, "join", "--dir", folder, "--running", c.path(config.ClusterFile), "--app=echo", "--preset=lan")
	must(t, "config", "check", "--dir", folder)
	if r = command(args...); r.code != exitDone || strings.Contains(r.out, left) {
		t.Errorf("once more: exit %d\n%s%s", r.code, r.out, r.err)
	}
}
