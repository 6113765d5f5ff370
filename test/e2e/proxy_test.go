package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// language describes the examples in one language.
type language struct {
	interpreter, name, extension string
	honest, falsified            string // a statement of the application, and its replacement at r1
}

func (l language) example(name string) string {
	return filepath.Join("..", "..", "examples", l.name, name+l.extension)
}

// proxyService is a secure cluster with the example application, two proxies with one key, and example clients that
// increment one counter.
type proxyService struct {
	*cluster
	language
	sockets []string
	flags   []string // of the proxies
	proxies [2]*proctest.Process
	callers []*proctest.Process
	sent    int // by each caller
}

// TestProxyExamples runs the examples through faults, while r1 falsifies the result of every update. Each update must
// take effect once.
func TestProxyExamples(t *testing.T) {
	for _, l := range []language{
		{"python3", "python", ".py", "return str(self.balances[to]).encode()", `return b"-1"`},
		{"node", "node", ".js", "return Buffer.from(String(balance))", `return Buffer.from("-1")`},
	} {
		t.Run(l.name, func(t *testing.T) {
			if _, err := exec.LookPath(l.interpreter); err != nil {
				t.Skip(err)
			}
			t.Parallel()
			s := newProxyService(t, l)
			s.injectFaults()
			s.checkResults()
		})
	}
}

func newProxyService(t *testing.T, l language, flags ...string) *proxyService {
	s := &proxyService{cluster: newCluster(t), language: l, flags: flags}
	s.Set("kind", `"socket"`)
	for id := 1; id <= 4; id++ {
		statement := l.honest
		if id == 1 {
			statement = l.falsified
		}
		s.copyFile(l.example("prime_application"), s.DirOf(id)+l.extension, l.honest, statement)
	}
	s.startReplicas(1, 2, 3, 4)
	for i := range s.proxies {
		dir := t.TempDir()
		s.copyFile(filepath.Join(s.Dir, "cluster.toml"), filepath.Join(dir, "cluster.toml"), "", "")
		s.sockets = append(s.sockets, filepath.Join(dir, "s"))
		s.startProxy(i)
	}
	return s
}

func (s *proxyService) copyFile(from, to, old, replacement string) {
	text, err := os.ReadFile(from)
	if err != nil || !strings.Contains(string(text), old) {
		s.t.Fatalf("%s lacks %q: %v", from, old, err)
	}
	if err := os.WriteFile(to, []byte(strings.Replace(string(text), old, replacement, 1)), 0o600); err != nil {
		s.t.Fatal(err)
	}
}

func (s *proxyService) script(args ...string) *proctest.Process {
	p := proctest.Start(s.t, exec.Command(s.interpreter, args...))
	p.Timeout = patience
	return p
}

// startReplicas also starts their applications, which exit when their replicas stop.
func (s *proxyService) startReplicas(ids ...int) {
	for _, id := range ids {
		s.Spawn(id)
		s.script(s.DirOf(id)+s.extension, filepath.Join(s.DirOf(id), "app.sock"))
	}
	s.WaitReady(s.IDs...)
}

func (s *proxyService) startProxy(i int) {
	args := []string{"proxy", "--dir", filepath.Dir(s.sockets[i]), "--socket", s.sockets[i], "--key", s.ClientKey()}
	s.proxies[i] = spawn(s.t, "prime", append(args, s.flags...)...)
	s.proxies[i].WaitLine("ready")
}

// underLoad gives each caller more updates, injects a fault after the first response, and waits for the others.
func (s *proxyService) underLoad(fault func()) {
	s.t.Helper()
	const updates = 10
	for _, p := range s.callers {
		fmt.Fprint(p.Stdin, strings.Repeat(`{"to": "alice", "amount": 1}`+"\n", updates))
	}
	s.callers[0].WaitLines("a response", func(lines []string) bool { return len(lines) > s.sent })
	fault()
	s.sent += updates
	for _, p := range s.callers {
		p.WaitLines("all responses", func(lines []string) bool { return len(lines) >= s.sent })
	}
}

func (s *proxyService) injectFaults() {
	for i := range 4 {
		s.callers = append(s.callers, s.script(s.example("proxy_client"), "submit", s.sockets[i%2], s.sockets[1-i%2]))
	}
	s.underLoad(func() { s.Procs[4].Signal(syscall.SIGSTOP) })
	s.underLoad(func() { s.Procs[4].Signal(syscall.SIGCONT) })
	s.underLoad(func() { s.Change(s.Dir, "limits.sessions=20000").Must() })
	for rotation := range 8 {
		s.underLoad(func() {
			id := 1 + rotation%4
			s.Procs[id].Kill()
			must(s.t, "recover", "--dir", s.DirOf(id))
			s.startReplicas(id)
			s.WaitEpoch(uint32(3+rotation), s.IDs...)
		})
	}
	for kill := range 20 {
		s.underLoad(func() {
			s.proxies[kill%2].Kill()
			s.startProxy(kill % 2)
		})
	}
	s.underLoad(func() {
		s.Kill(1, 2, 3, 4)
		s.startReplicas(1, 2, 3, 4)
	})
}

// checkResults requires that each caller saw the counter rise, that no two updates got one value, and that the counter
// equals the number of updates. Restarted replicas may have lost a result, but must know that it was executed.
func (s *proxyService) checkResults() {
	total, seen := s.sent*len(s.callers), map[int]bool{}
	for _, p := range s.callers {
		last := 0
		for _, line := range p.Lines() {
			if strings.HasPrefix(line, "result-lost (executed: yes)") {
				continue
			}
			value, err := strconv.Atoi(line)
			if err != nil || value <= last || value > total || seen[value] {
				s.t.Fatalf("wrong result %q after %d", line, last)
			}
			last, seen[value] = value, true
		}
	}
	reader := s.script(s.example("proxy_client"), "query", s.sockets[0])
	fmt.Fprintln(reader.Stdin, `{"of": "alice"}`)
	if reader.Stdin.Close(); reader.WaitExit() != 0 || !slices.Equal(reader.Lines(), []string{strconv.Itoa(total)}) {
		s.t.Errorf("the counter is %q, want %d", reader.Output(), total)
	}
	s.t.Logf("%d updates, %d results lost", total, total-len(seen))
	if s.proxies[0].Signal(syscall.SIGTERM); s.proxies[0].WaitExit() != 0 {
		s.t.Error("the proxy did not stop cleanly")
	}
}
