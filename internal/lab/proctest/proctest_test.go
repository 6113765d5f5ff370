package proctest

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const echoVariable = "PRIME_PROCTEST_ECHO"

func TestMain(m *testing.M) {
	if os.Getenv(echoVariable) != "" {
		fmt.Fprintln(os.Stderr, "ready")
		_, _ = io.Copy(os.Stdout, os.Stdin)
		os.Exit(3)
	}
	os.Exit(Main(m))
}

// startEcho starts a process that prints "ready", copies its input, and exits with code 3.
func startEcho(t testing.TB) *Process {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(cmd.Environ(), echoVariable+"=1")
	p := Start(t, cmd)
	WaitReady(p)
	return p
}

func TestOutputAndExitCode(t *testing.T) {
	p := startEcho(t)
	fmt.Fprint(p.Stdin, "one\ntw")
	p.WaitOutput("half a line", func(output string) bool { return output == "ready\none\ntw" })
	if got := p.Lines(); !slices.Equal(got, []string{"ready", "one"}) {
		t.Errorf("complete lines: %q", got)
	}
	fmt.Fprintln(p.Stdin, "o")
	_ = p.Stdin.Close()
	if code := p.WaitExit(); code != 3 {
		t.Errorf("exit code %d, want 3", code)
	}
	p.WaitLine("two")
}

func TestProcessEndsWithTest(t *testing.T) {
	var p *Process
	t.Run("owner", func(t *testing.T) { p = startEcho(t) })
	if p.Running() || p.WaitExit() != -1 {
		t.Error("the process was not killed")
	}
}

// recorder records a failure instead of failing the test.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatalf(format string, args ...any) { r.failure = fmt.Sprintf(format, args...) }

func TestWaitFailsWhenProcessEnds(t *testing.T) {
	r := &recorder{TB: t}
	p := startEcho(r)
	_ = p.Stdin.Close()
	p.WaitLine("never")
	if want := "exit status 3: missing output: the line never"; !strings.HasSuffix(r.failure, want) {
		t.Errorf("failure %q, want %q", r.failure, want)
	}
}

func TestRun(t *testing.T) {
	r := &recorder{TB: t}
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stdin = append(cmd.Environ(), echoVariable+"=1"), strings.NewReader("input")
	got := Run(r, cmd)
	if got.Code != 3 || got.Out != "input" || got.Err != "ready\n" || got.Check() == nil || r.failure != "" {
		t.Errorf("%v; failure %q", got, r.failure)
	}
	got.Must()
	if !strings.HasSuffix(r.failure, "exit code 3\ninputready\n") {
		t.Errorf("Must fails with %q", r.failure)
	}
}

// The timeout also ends a child process that keeps the output open.
func TestRunTimesOut(t *testing.T) {
	r := &recorder{TB: t}
	RunWithin(r, 10*time.Millisecond, exec.Command("sh", "-c", "sleep 3600 & wait"))
	if !strings.HasPrefix(r.failure, "timed out") {
		t.Errorf("failure %q, want a timeout", r.failure)
	}
}

func TestBuild(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for greeting, flags := range map[string][]string{"hello": nil, "other": {"-ldflags=-X main.greeting=other"}} {
		program := Program{Package: "./greet", Dir: "testdata", Flags: flags}
		path := Build(t, program)
		if again := Build(t, program); again != path || filepath.Base(path) != "greet" {
			t.Errorf("built as %s, and then as %s", path, again)
		}
		Start(t, exec.Command(path)).WaitLine(greeting)
	}
}

// TestBuildRecordsInputs reads the list of inputs with which the go command validates a cached result.
func TestBuildRecordsInputs(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	file := filepath.Join(t.TempDir(), "inputs")
	if Start(t, exec.Command(os.Args[0], "-test.run=^TestBuild$", "-test.testlogfile="+file)).WaitExit() != 0 {
		t.Fatal("TestBuild failed")
	}
	inputs, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"/testdata/greet", "/testdata/greet/main.go", "/go.mod", "getenv GOFLAGS"} {
		if !strings.Contains(string(inputs), want+"\n") {
			t.Errorf("the inputs lack %s:\n%s", want, inputs)
		}
	}
}
