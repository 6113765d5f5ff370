package e2e

import (
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sys/health"
)

// What the machine around a replica may lack at any moment, with real processes, mounts and limits.

// nobody is the user as whom a replica runs here that must not write where it may not: root may everywhere.
const nobody = 65534

// needRoot skips a test that mounts things, or changes users.
func needRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can mount disks and run processes as others")
	}
}

// mount mounts something until the test ends.
func mount(t *testing.T, source, target, kind string, flags uintptr, data string) {
	t.Helper()
	if err := unix.Mount(source, target, kind, flags, data); err != nil {
		t.Skipf("nothing can be mounted here: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(target, unix.MNT_DETACH) })
}

// untilLacks waits until a replica has a trouble, or has it no more.
func (c *cluster) untilLacks(i int, name string, want bool) {
	c.t.Helper()
	wait.For(c.t, func() error {
		troubles := c.status(i).Troubles
		if slices.ContainsFunc(troubles, func(w health.Trouble) bool { return w.Name == name }) != want {
			return fmt.Errorf("r%d: trouble %s is to be %v: %v", i, name, want, troubles)
		}
		return nil
	})
}

// TestHungByItsWatchdog: a process that is ended because it hangs ends by a signal, and not with the exit code of a
// configuration that was refused: that is never started again. Its folder says what happened.
func TestHungByItsWatchdog(t *testing.T) {
	c := newCluster(t, "--f", "0")
	c.Start(1)
	c.Procs[1].Signal(syscall.SIGABRT)
	c.Procs[1].WaitExit()
	how := c.Procs[1].Cmd.ProcessState.Sys().(syscall.WaitStatus)
	if !how.Signaled() || how.Signal() != syscall.SIGABRT {
		t.Errorf("it ended by %v, exit code %d", how.Signal(), how.ExitStatus())
	}
	text, err := os.ReadFile(filepath.Join(c.DirOf(1), "crash.txt"))
	if err != nil || !strings.HasPrefix(string(text), "SIGABRT") {
		t.Errorf("the folder says %.80q, %v", text, err)
	}
}

// TestMountedClusterFile: cluster.toml is mounted into each folder as a file of its own, as containers get it. The
// cluster changes all the same, and goes on after all have been started again.
func TestMountedClusterFile(t *testing.T) {
	needRoot(t)
	c := newCluster(t)
	for i := 1; i <= 4; i++ {
		path := filepath.Join(c.DirOf(i), "cluster.toml")
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		source := filepath.Join(t.TempDir(), "cluster.toml")
		if err := os.WriteFile(source, text, 0o644); err != nil {
			t.Fatal(err)
		}
		mount(t, source, path, "", unix.MS_BIND, "")
	}
	c.Start(1, 2, 3, 4)
	c.Change(c.Dir, "limits.sessions=20000")
	for range 2 {
		for i := 1; i <= 4; i++ {
			c.WaitEpoch(2, i)
			c.untilLacks(i, "cluster-file", true)
		}
		must(t, "submit", "--dir", c.Dir, "x")
		c.Stop(1, 2, 3, 4)
		c.Start(1, 2, 3, 4)
	}
}

// troubled is a replica on a small disk of its own, as a user who is not root, whose log goes into a pipe.
type troubled struct {
	reading sync.WaitGroup // of its log

	*cluster
	id   int
	disk string
	log  *os.File // to be read
	in   *os.File // the replica's end
}

// newTroubled makes the fourth replica of a cluster one.
func newTroubled(t *testing.T) *troubled {
	t.Helper()
	needRoot(t)
	c := newCluster(t)
	r := &troubled{cluster: c, id: 4, disk: c.DirOf(4)}
	kept := filepath.Join(t.TempDir(), "r4")
	proctest.Run(t, exec.Command("cp", "-a", r.disk+"/.", kept)).Must()
	mount(t, "tmpfs", r.disk, "tmpfs", 0, "size=600m,mode=700")
	proctest.Run(t, exec.Command("cp", "-a", kept+"/.", r.disk)).Must()
	r.permit(0o700)
	for _, path := range []string{r.disk, program(t, "prime")} {
		for dir := filepath.Dir(path); len(dir) > len(os.TempDir()); dir = filepath.Dir(dir) {
			if err := os.Chmod(dir, 0o755); err != nil { // the way there
				t.Fatal(err)
			}
		}
	}
	return r
}

// permit gives the replica's folders to its user, who may do that there.
func (r *troubled) permit(mode fs.FileMode) {
	r.t.Helper()
	err := filepath.WalkDir(r.disk, func(path string, d fs.DirEntry, err error) error {
		if err != nil || os.Lchown(path, nobody, nobody) != nil {
			return err
		}
		if d.IsDir() {
			return os.Chmod(path, mode)
		}
		return nil
	})
	if err != nil {
		r.t.Fatal(err)
	}
}

// begin starts the replica with few descriptors.
func (r *troubled) begin() {
	r.t.Helper()
	var err error
	if r.log, r.in, err = os.Pipe(); err != nil {
		r.t.Fatal(err)
	}
	cmd := exec.Command("sh", "-c", `ulimit -n 256; exec "$0" run --dir "$1" --admin off`, program(r.t, "prime"), r.disk)
	cmd.Stderr = r.in
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	r.Procs[r.id] = proctest.Start(r.t, cmd)
	r.listen()
}

// listen reads the replica's log until its reader is told to stop.
func (r *troubled) listen() {
	if err := r.log.SetReadDeadline(time.Time{}); err != nil {
		r.t.Fatal(err)
	}
	capture := r.Procs[r.id].Capture()
	r.reading.Go(func() { _, _ = io.Copy(capture, r.log) })
}

// load submits updates as a client, so much that logs need new parts, and requires all to be acknowledged.
func (r *troubled) load(name string, size, count int) {
	r.t.Helper()
	pad := strings.Repeat("x", size)
	var lines strings.Builder
	for i := range count {
		fmt.Fprintf(&lines, "%s %d %s\n", name, i, pad)
	}
	done := prime(r.t, strings.NewReader(lines.String()), "submit", "--timeout", patience.String(), "--dir", r.Dir, "-")
	if done.Code != 0 || strings.Count(done.Out, "\n") != count {
		r.t.Fatalf("%s: exit %d, %d of %d acknowledged\n%s", name, done.Code, strings.Count(done.Out, "\n"), count,
			done.Err)
	}
}

// TestOneTroubleAfterAnother: a replica whose log nobody reads, that has no descriptors left, may not write to its
// folder, and has a full disk, one after the other, under load. The others lose nothing, and it comes back by itself
// each time.
func TestOneTroubleAfterAnother(t *testing.T) {
	r := newTroubled(t)
	r.begin()
	r.Start(1, 2, 3)
	proctest.WaitReady(r.Procs[4])
	r.load("before", 100, 50)

	// Nobody reads: the pipe is full, and there is something to log.
	if err := r.log.SetReadDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	r.reading.Wait() // a last read would make room again
	fill(t, r.in)
	r.Kill(3)
	r.Start(3)
	r.untilLacks(4, "log-reader", true)
	r.load("hung reader", 100, 50)
	r.agree(100, 1, 2, 3, 4)
	r.listen()
	r.untilLacks(4, "log-reader", false)

	// Strangers take what they can get, and the log needs new files.
	var strangers []net.Conn
	for range 300 {
		if conn, err := net.DialTimeout("tcp", fmt.Sprintf("127.0.0.1:%d", r.BasePort+7), time.Second); err == nil {
			strangers = append(strangers, conn)
		}
	}
	r.untilLacks(4, "descriptors", true)
	r.load("no descriptors", 60_000, 600)
	r.agree(700, 1, 2, 3, 4)
	for _, conn := range strangers {
		_ = conn.Close()
	}

	seen := 0 // bytes of output before the current fault
	for name, trouble := range map[string]struct{ begin, end func() }{
		"read-only folder": {func() { r.permit(0o500) }, func() { r.permit(0o700) }},
		"full disk":        {func() { r.occupy() }, func() { _ = os.Remove(filepath.Join(r.disk, "other")) }},
	} {
		trouble.begin()
		r.untilLacks(4, "folder", true)
		for i := 0; !strings.Contains(r.Procs[4].Output()[seen:], "when its data directory is writable again"); i++ {
			if i == 20 {
				t.Fatalf("%s: the replica never needed its disk", name)
			}
			r.load(fmt.Sprint(name, i), 60_000, 300)
		}
		trouble.end()
		seen = len(r.Procs[4].Output())
		r.Procs[4].WaitOutput("ready again",
			func(text string) bool { return strings.Contains("\n"+text[seen:], "\nready\n") })
		r.load(name+" is over", 100, 10)
		r.agree(r.status(1).Delivered, 1, 2, 3, 4)
	}
}

// fill fills a pipe, of which others go on to wait for room.
func fill(t *testing.T, pipe *os.File) {
	t.Helper()
	hasty, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", pipe.Fd()), unix.O_WRONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Close(hasty) }()
	for err == nil {
		_, err = unix.Write(hasty, []byte(strings.Repeat(".", 511)+"\n"))
	}
}

// occupy is another program that fills the replica's disk.
func (r *troubled) occupy() {
	r.t.Helper()
	f, err := os.Create(filepath.Join(r.disk, "other"))
	if err != nil {
		r.t.Fatal(err)
	}
	defer f.Close()
	for err == nil {
		_, err = f.Write(make([]byte, 1<<16))
	}
}
