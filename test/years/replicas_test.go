package years

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/proctest"
)

// member is a replica with its folder, whatever number the cluster gives it.
type member struct {
	name    string // for people
	folder  string
	port    int               // for replicas; the next one is for clients
	kept    map[string][]byte // its operator's copy of what says who it is
	knew    config.Cluster    // that copy's cluster
	key     string            // public half of the session key that the cluster knew it by at last
	renewed time.Time         // when it got that, if not with its folder

	// Written under members.mu.
	id     int            // in the cluster
	run    *procs.Replica // its newest process
	lies   string         // how; empty: it is correct
	obeys  bool           // it has begun to lie
	away   bool           // nobody expects an answer
	forgot uint32         // it takes part in no epoch up to this one any more; 0: in any
	word   view           // what its status said last
	since  time.Time      // when that showed another ordinal than before
	told   bool           // that its status is not true, since it was started
}

// members are the replicas of the cluster.
type members struct {
	said  func(format string, args ...any)
	wrong func(format string, args ...any)

	mu  sync.Mutex
	all []*member
	old []*member // that operators have removed
}

// change changes what the observer looks at.
func (a *members) change(how func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	how()
}

// list is the members now.
func (a *members) list() []*member {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.all)
}

// folderAt is the folder of one of the correct replicas that run.
func (a *members) folderAt(turn int) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	var folders []string
	for _, m := range a.all {
		if m.lies == "" && !m.away {
			folders = append(folders, m.folder)
		}
	}
	if len(folders) == 0 {
		return ""
	}
	return folders[turn%len(folders)]
}

// killAll ends every process.
func (a *members) killAll() {
	for _, m := range append(a.list(), a.old...) {
		if m.run != nil {
			_ = m.run.Kill()
		}
	}
}

// tell logs how the members are and what they have said last.
func (a *members) tell(t *testing.T) {
	t.Helper()
	for _, m := range a.list() {
		a.mu.Lock()
		text := fmt.Sprintf("%s (r%d, %s) lies: %q; last seen: %+v", m.name, m.id, m.folder, m.lies, m.word)
		run := m.run
		a.mu.Unlock()
		t.Logf("%s\n%s", text, run.LastWords())
	}
}

// correct are the members that do not lie.
func (w *world) correct() []*member {
	return slices.DeleteFunc(w.members.list(), func(m *member) bool { return m == w.liar })
}

// join takes a folder that was made for a replica into the cluster, and copies what an operator has a copy of.
func (w *world) join(m *member) {
	w.t.Helper()
	m.kept = map[string][]byte{}
	for _, name := range []string{config.NodeFile, config.KeyFile} {
		text, err := os.ReadFile(filepath.Join(m.folder, name))
		w.need(err)
		m.kept[name] = text
	}
	w.keep(m, m.folder)
	w.members.change(func() { w.members.all = append(w.members.all, m) })
	w.number()
}

// keep copies what says who is in the cluster, for the case that a member loses its disk.
func (w *world) keep(m *member, from string) {
	w.t.Helper()
	for _, name := range []string{config.ClusterFile, reconfig.OperatorsFile} {
		text, err := os.ReadFile(filepath.Join(from, name))
		w.need(err)
		m.kept[name] = text
	}
	m.knew = w.config(from)
}

// in finds a member in a cluster by its address.
func (m *member) in(c config.Cluster) (r config.Replica, ok bool) {
	i := slices.IndexFunc(c.Replicas, func(r config.Replica) bool {
		return strings.HasSuffix(r.PeerAddress, fmt.Sprint(":", m.port))
	})
	if i < 0 {
		return r, false
	}
	return c.Replicas[i], true
}

// number reads from the operators' copy which number each member has.
func (w *world) number() {
	w.t.Helper()
	c := w.config(w.dir)
	w.members.change(func() {
		for _, m := range w.members.all {
			if r, ok := m.in(c); ok {
				m.id = r.ID
			}
		}
	})
}

func (w *world) config(dir string) config.Cluster {
	w.t.Helper()
	c, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
	if err != nil {
		w.t.Fatal(err)
	}
	return c
}

// start runs a member. Its log is beside its folder, which may be lost.
func (w *world) start(m *member) {
	w.t.Helper()
	logs := m.folder + ".logs"
	if err := os.MkdirAll(logs, 0o700); err != nil {
		w.t.Fatal(err)
	}
	command := []string{w.program, "run", "--dir", m.folder, "--admin", "off"}
	var heard func([]byte)
	if m.lies != "" {
		command = append(command, "--puppet")
		heard = func(line []byte) { w.obeyed(m, line) }
	}
	run, err := procs.Launch(m.name, m.id, logs, command, nil, heard)
	w.need(err)
	w.members.change(func() {
		m.run, m.away, m.obeys, m.told, m.word, m.since = run, false, false, false, view{}, time.Now()
	})
	if m.lies != "" {
		order := fmt.Sprintf("1 attack %d %s", m.id, m.lies)
		w.telling.Go(func() { // its log is of a correct replica, and has to be gone through by one
			ctx, cancel := context.WithTimeout(context.Background(), patience)
			defer cancel()
			if run.Ready(ctx) == nil {
				_ = run.Tell(order) // an error: it has ended
			}
		})
	}
}

// obeyed notes whether a member lies as it was told to.
func (w *world) obeyed(m *member, line []byte) {
	if bytes.Contains(line, []byte(`"problem"`)) {
		w.wrong("%s does not lie: %s", m.name, line)
	}
	if bytes.Contains(line, []byte(`"number":1`)) {
		w.members.change(func() { m.obeys = true })
	}
}

// kill ends a member as a loss of power does.
func (w *world) kill(m *member) {
	w.t.Helper()
	w.members.change(func() { m.away = true })
	if err := m.run.Kill(); err != nil {
		w.t.Fatal(err)
	}
	w.refused(m, "no replica runs")
}

// stop ends a member as its operator does.
func (w *world) stop(m *member) {
	w.t.Helper()
	w.members.change(func() { m.away = true })
	_ = syscall.Kill(m.run.Pid(), syscall.SIGTERM)
	w.ended(m)
	w.refused(m, "no replica runs")
}

// ended waits until the process of a member has ended.
func (w *world) ended(m *member) {
	w.t.Helper()
	w.until(patience, m.name+" has ended", func() string {
		select {
		case <-m.run.Ended():
			return ""
		default:
			return "it runs"
		}
	})
}

// refused demands that prime status of a member that does not run says so.
func (w *world) refused(m *member, says string) {
	w.t.Helper()
	if out, err := w.prime("status", "--dir", m.folder, "--json"); err == nil || !strings.Contains(out, says) {
		w.wrong("prime status of %s, which does not run, does not say %q but: %s", m.name, says, out)
	}
}

// prime runs a command to its end, and returns all that it prints.
func (w *world) prime(args ...string) (string, error) {
	r := proctest.RunWithin(w.t, 2*patience, exec.Command(w.program, args...))
	return r.Out + r.Err, r.Check()
}

// must runs a command that has to succeed.
func (w *world) must(args ...string) string {
	w.t.Helper()
	out, err := w.prime(args...)
	if err != nil {
		w.members.tell(w.t)
		w.t.Fatalf("WRONG: %v", err)
	}
	return out
}

// absent finds what prime change advises where replicas are away.
var absent = regexp.MustCompile(`--absent r[0-9]+`)

// operate changes the cluster as operators do: they name who is away when the command asks for it, and give the same
// command again if the cluster has changed meanwhile.
func (w *world) operate(args ...string) {
	w.t.Helper()
	command := append([]string{"change", "--dir", w.dir, "--operator-key", filepath.Join(w.dir, "operator.key"), "--yes"},
		args...)
	said := ""
	w.until(patience, "prime change "+strings.Join(args, " "), func() string {
		words := command
		if strings.Contains(said, "not all replicas can vote") {
			words = append(slices.Clone(command), strings.Fields(strings.Join(absent.FindAllString(said, -1), " "))...)
		}
		out, err := w.prime(words...)
		if err == nil {
			return ""
		}
		said = out
		w.figures.add("changes that operators had to type again")
		return out
	})
	w.number()
}

// newFolder makes the folder of a new replica for a number, and returns it with its public file.
func (w *world) newFolder(id int) (m *member, public string) {
	w.t.Helper()
	name := fmt.Sprint("r", id, "-", w.figures.next())
	m = &member{name: name, folder: filepath.Join(w.dir, name), port: proctest.Ports(w.t, 2)}
	w.must("keygen", "--dir", m.folder, "--id", strconv.Itoa(id), "--base-port", strconv.Itoa(m.port-2*(id-1)))
	return m, filepath.Join(m.folder, fmt.Sprintf("r%d.public.toml", id))
}

// admit lets a new replica join the running cluster, and starts it.
func (w *world) admit(m *member) {
	w.t.Helper()
	w.must("join", "--dir", m.folder, "--preset", "local", "--running", filepath.Join(w.dir, config.ClusterFile))
	w.join(m)
	w.start(m)
}
