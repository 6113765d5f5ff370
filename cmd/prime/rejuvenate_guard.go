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

// guardScript reads the command's process group, and "ended" or "timeout" from the scheduler. If its input ends without
// either word, the scheduler is gone, and the command may run until the Unix time $2. To end the command, the guard
// sends SIGTERM, so that the command can remove its copies of keys, and SIGKILL after $1 tenths of a second. A command
// that a terminal prompt has stopped handles SIGTERM only after SIGCONT.
//
// Descriptor 3 is the command's output. When the scheduler stops reading it, the guard takes over, so that the command
// and its daemons can still write their log. The guard closes the other descriptors, which may hold the caller's locks.
const guardScript = `exec 4>&- 5>&- 6>&- 7>&- 8>&- 9>&-
group= timeout=
while read -r line; do
	case $line in
	ended) read -r _; cat <&3 >&2; exec cat <&3 >/dev/null ;;
	timeout) timeout=yes ;;
	*) group=$line ;;
	esac
done
[ -n "$group" ] || exit
[ -n "$timeout" ] || { cat <&3 >&2; cat <&3 >/dev/null; } &
exec 2>/dev/null
until [ -n "$timeout" ]; do
	kill -0 "$group" || exit
	[ "$(date +%s)" -le "$2" ] || break
	sleep 1
done
kill -TERM "-$group"
kill -CONT "-$group"
left=$1
while kill -0 "-$group"; do
	[ "$left" -gt 0 ] || { kill -KILL "-$group"; exit; }
	left=$((left - 1))
	sleep 0.1
done`

// announceScript tells the guard its process group, and then becomes the command. If the scheduler told the guard, it
// could be killed before that, with the command already running. The pipe to the guard is standard input, because any
// descriptor above 2 could replace one that the command inherits.
const announceScript = `echo $$ >&0 && exec sh -c "$1" </dev/null`

// guard is a process that ends the command of a turn at its deadline, even if the scheduler has been killed.
type guard struct {
	output  *os.File      // for the command to write to
	control *os.File      // the guard's input
	copied  chan struct{} // closed when no process has the output open any more
	exited  chan struct{}
}

// startGuard starts a guard, and copies the command's output to log.
func startGuard(log io.Writer, deadline time.Time, grace time.Duration) (*guard, error) {
	from, output, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	input, control, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, from.Close(), output.Close())
	}
	defer input.Close()
	cmd := exec.Command("sh", "-c", guardScript, "prime-rejuvenate-guard",
		fmt.Sprint(grace.Milliseconds()/100), fmt.Sprint(deadline.Unix()))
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
// In its own process group, the command and its children can be ended together, and an interrupt at the terminal does
// not leave a machine half cleaned. It stays in the scheduler's session, which /dev/tty and sudo's cache depend on.
func (g *guard) command(ctx context.Context, text string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", announceScript, "sh", text)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = g.control, g.output, g.output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error {
		fmt.Fprintln(g.control, "timeout")
		_ = g.control.Close()
		<-g.exited
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // if the guard itself was killed
		return nil
	}
	return cmd
}

// release leaves the processes that remain in the group running, and waits briefly for the last output.
func (g *guard) release() {
	fmt.Fprintln(g.control, "ended")
	_ = g.output.Close()
	select {
	case <-g.copied:
	case <-time.After(commandEnds):
	}
}
