package procs

import (
	"os"
	"os/exec"

	"github.com/primebft/prime/internal/sys/chans"
)

// Process is a child process of a test or an experiment. A [Replica] adds restarts and a log file, and package
// proctest adds captured output and assertions. It is safe for concurrent use.
type Process struct {
	Cmd *exec.Cmd // its ProcessState is valid once the process has ended

	ended chan struct{}
	err   error // of Cmd.Wait
}

// Spawn starts a command, as a [Child] unless the command has its own attributes. If drain is not nil, it runs in the
// background, and must read the command's pipes to their end.
func Spawn(cmd *exec.Cmd, drain func()) (*Process, error) {
	if cmd.SysProcAttr == nil {
		Child(cmd)
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{Cmd: cmd, ended: make(chan struct{})}
	go func() {
		defer close(p.ended)
		if drain != nil {
			drain()
		}
		p.err = cmd.Wait()
	}()
	return p, nil
}

// Signal sends a signal, unless the process has ended.
func (p *Process) Signal(s os.Signal) { _ = p.Cmd.Process.Signal(s) }

// Kill kills the process, and waits until it has ended.
func (p *Process) Kill() {
	p.Signal(os.Kill)
	<-p.ended
}

// Ended returns a channel that is closed when the process has ended and its output is complete.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Wait waits until the process has ended, and returns the error of [exec.Cmd.Wait].
func (p *Process) Wait() error {
	<-p.ended
	return p.err
}

// Running reports whether the process has not ended yet.
func (p *Process) Running() bool {
	return !chans.Closed(p.ended)
}
