package service_test

import (
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/service"
)

// serveVariable makes the test binary run a service instead of the tests.
const serveVariable = "PRIME_TEST_SERVICE"

// database stores only its position, in memory.
type database struct{ position []byte }

func (d *database) Position() ([]byte, error)     { return d.position, nil }
func (*database) Empty() (bool, error)            { return true, nil }
func (*database) Clear() error                    { return nil }
func (*database) Restore(io.Reader) error         { return nil }
func (*database) Snapshot() (app.Snapshot, error) { return nil, app.ErrNoSnapshot }
func (*database) Close() error                    { _, err := fmt.Println("database closed"); return err }

func (d *database) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	d.position = position
	return make([][]byte, len(batch)), nil
}

func TestMain(m *testing.M) {
	if os.Getenv(serveVariable) == "" {
		os.Exit(proctest.Main(m))
	}
	failing := flag.String("fail", "", "the callback that fails")
	kind := flag.String("kind", "", "the application; see openKind")
	fail := func(name string) error {
		if *failing == name {
			return fmt.Errorf("%s has failed: %w", name, syscall.EACCES) // as a storage error, it would cause a restart
		}
		return nil
	}
	service.Main(service.Program{
		Check: func(prime.Config) error { return fail("Check") },
		Open: func(cfg prime.Config, _ *slog.Logger) (app.Application, error) {
			fmt.Println("database opened")
			if *kind != "" {
				return openKind(*kind, cfg)
			}
			return app.Durable(new(database)), fail("Open")
		},
		Opened: func(*prime.Replica) error {
			if err := fail("Opened"); err != nil {
				return err
			}
			select {} // this must delay neither the notifications nor the shutdown
		},
		Options: []prime.Option{
			prime.WithConfigCheck(func(prime.Config) error { return fail("option") }),
			prime.WithTroubles(func() []prime.Trouble { return []prime.Trouble{{Name: "own"}} }),
		},
	})
}

func command(args ...string) *exec.Cmd {
	c := exec.Command(os.Args[0], args...)
	c.Env = append(os.Environ(), serveVariable+"=1", "NOTIFY_SOCKET=")
	return c
}

// create returns the directory of one of four replicas, which will lack a quorum, and a free address.
func create(t *testing.T) (dir, address string) {
	t.Helper()
	base := proctest.Ports(t, 9)
	replicas, err := config.Layout(group.MustNew(1, 0), base, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	dir = filepath.Join(t.TempDir(), "c")
	node := config.Local()
	node.Storage.Mode, node.Admin.Listen = config.StorageDurable, "off"
	cluster := config.Cluster{Name: config.DefaultName, F: 1, Limits: config.DefaultLimits(), Replicas: replicas}
	if _, err := config.Create(dir, cluster, node); err != nil {
		t.Fatal(err)
	}
	return filepath.Join(dir, "r1"), fmt.Sprint("127.0.0.1:", base+8)
}

func TestEmbeddedReplicaNotifies(t *testing.T) {
	dir, admin := create(t)
	t.Chdir(filepath.Dir(dir)) // the path of a socket must be short
	socket, err := net.ListenPacket("unixgram", "notify")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	_ = socket.SetDeadline(time.Now().Add(2 * time.Minute))
	c := command("-dir", dir, "-admin", admin)
	c.Env = append(c.Env, "NOTIFY_SOCKET=notify", "WATCHDOG_USEC=30000000", "WATCHDOG_PID=")
	p := proctest.Start(t, c)
	hear := func(want string) {
		t.Helper()
		for text, b := "", make([]byte, 4096); !strings.Contains(text, want); {
			n, _, err := socket.ReadFrom(b)
			if err != nil {
				t.Fatalf("no %s: %v\n%s", want, err, p.Output())
			}
			text = string(b[:n])
		}
	}
	hear("READY=1")
	hear("WATCHDOG=1")

	response, err := http.Get("http://" + admin + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if page, _ := io.ReadAll(response.Body); !strings.Contains(string(page), `prime_trouble{trouble="own"} 1`) {
		t.Errorf("the metrics lack the program's health warning:\n%s", page)
	}
	out, _ := command("-dir", dir).CombinedOutput()
	if !strings.Contains(string(out), "data directory in use") || strings.Contains(string(out), "database opened") {
		t.Errorf("a second process in the directory: %s", out)
	}

	if err := c.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	hear("STOPPING=1")
	if code := p.WaitExit(); code != 0 || strings.Count(p.Output(), "database closed") != 1 {
		t.Errorf("exit status %d\n%s", code, p.Output())
	}
}

func TestExitStatus(t *testing.T) {
	dir, _ := create(t)
	key, err := os.ReadFile(filepath.Join(dir, config.KeyFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args           []string
		status, closes int
		says           string
	}{
		{nil, 2, 0, "missing flag -dir"},
		{[]string{"-dir", dir, "serve"}, 2, 0, "unexpected argument serve"},
		{[]string{"-dir", dir, "-log-level", "loud"}, 2, 0, "invalid value"},
		{[]string{"-dir", dir, "-admin", "nowhere"}, 2, 0, "--admin"},
		{[]string{"-dir", filepath.Dir(dir)}, 2, 0, filepath.Dir(dir)},
		{[]string{"-dir", string(key)}, 2, 0, "contains a private key"},
		{[]string{"-dir", dir, "-fail", "Check"}, 2, 0, "Check has failed"},
		{[]string{"-dir", dir, "-fail", "Open"}, 1, 0, "Open has failed"},
		{[]string{"-dir", dir, "-fail", "option"}, 1, 1, "option has failed"},
		{[]string{"-dir", dir, "-fail", "Opened"}, 1, 1, "Opened has failed"},
	} {
		cmd := command(c.args...)
		out, _ := cmd.CombinedOutput()
		if text := string(out); cmd.ProcessState.ExitCode() != c.status || !strings.Contains(text, c.says) ||
			strings.Count(text, "database closed") != c.closes || strings.Contains(text, "PRIVATE KEY") {
			t.Errorf("want status %d and %q, got %v:\n%s", c.status, c.says, cmd.ProcessState, text)
		}
	}
}
