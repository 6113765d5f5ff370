package main

import (
	"context"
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
const guardScript = `read -r group && [ -n "$group" ] || exit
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

// announceScript tells the guard its process group, and then becomes the command. If the scheduler told the guard, it
// could be killed before that, with the command already running.
const announceScript = `echo $$ >&3 && exec sh -c "$1" 3>&-`

// guard is a process that ends the command of a turn, even if the scheduler has been killed.
type guard struct {
	output  *os.File      // for the command to write to
	control *os.File      // the guard's input
	copied  chan struct{} // closed when no process has the output open any more
	exited  chan struct{}
}

// startGuard starts a guard, and copies the command's output to log.
func startGuard(log io.Writer, grace time.Duration) (*guard, error) {
	from, output, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	input, control, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, from.Close(), output.Close())
	}
	defer input.Close()
	cmd := exec.Command("sh", "-c", guardScript, "prime-rejuvenate-guard", fmt.Sprint(grace.Milliseconds()/100))
	cmd.Stdin, cmd.Stderr, cmd.ExtraFiles = input, os.Stderr, []*os.File{from}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // signals for the scheduler must not reach it
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, from.Close(), output.Close(), control.Close())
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

// command prepares a shell command that the guard ends when ctx ends.
//
// In its own session, the command and its children can be ended together, an interrupt at the terminal does not leave a
// machine half cleaned, and a password prompt fails at once instead of waiting in the background.
func (g *guard) command(ctx context.Context, text string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", announceScript, "sh", text)
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = g.output, g.output, []*os.File{g.control}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error {
		_ = g.control.Close()
		<-g.exited
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // if the guard itself was killed
		return nil
	}
	return cmd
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
