package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// guardScript reads the command's process group, and then a line if the command has ended by itself. If its input ends
// before that line, the turn has timed out or the scheduler is gone: it sends SIGTERM, so that the command can remove
// its copies of keys, and SIGKILL after $1 tenths of a second.
//
// Descriptor 3 is the command's output. When the scheduler stops reading it, the guard takes over, so that a daemon
// that the command has started can still write its log.
const guardScript = `read -r group || exit
if read -r _; then
	read -r _
	exec cat <&3 >&2
fi
exec 2>/dev/null
kill -TERM "-$group"
left=$1
while kill -0 "-$group"; do
	[ "$left" -gt 0 ] || { kill -KILL "-$group"; exit; }
	left=$((left - 1))
	sleep 0.1
done`

// guard is a process that ends the command of a turn, even if the scheduler has been killed.
type guard struct {
	output  *os.File // for the command to write to
	control io.WriteCloser
	copied  chan struct{} // closed when no process has the output open any more
	exited  chan struct{}
}

// startGuard starts a guard, and copies the command's output to log.
func startGuard(log io.Writer, grace time.Duration) (*guard, error) {
	from, output, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("sh", "-c", guardScript, "prime-rejuvenate-guard", fmt.Sprint(grace.Milliseconds()/100))
	cmd.Stderr, cmd.ExtraFiles = os.Stderr, []*os.File{from}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // signals for the scheduler must not reach it
	control, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, errors.Join(err, from.Close(), output.Close())
	}
	g := &guard{output: output, control: control, copied: make(chan struct{}), exited: make(chan struct{})}
	go func() {
		_, _ = io.Copy(log, from)
		_, _ = from.Close(), control.Close()
		close(g.copied)
	}()
	go func() {
		_ = cmd.Wait()
		close(g.exited)
	}()
	return g, nil
}

// watch names the command's process group.
func (g *guard) watch(group int) { fmt.Fprintln(g.control, group) }

// end ends the process group, and waits for that.
func (g *guard) end(group int) {
	_ = g.control.Close()
	<-g.exited
	_ = syscall.Kill(-group, syscall.SIGKILL) // if the guard itself was killed
}

// release leaves the processes that remain in the group running, and waits briefly for the last output.
func (g *guard) release() {
	fmt.Fprintln(g.control)
	_ = g.output.Close()
	select {
	case <-g.copied:
	case <-time.After(commandEnds):
	}
}
