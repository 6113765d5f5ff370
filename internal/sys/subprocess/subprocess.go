// Package subprocess runs helper programs that may hang.
package subprocess

import (
	"context"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Command is exec.CommandContext for a program whose children must end with it when ctx ends. Wait returns a second
// after the program has ended, even if another process still has its output open.
//
// The program gets a session of its own, unless this process is in the foreground of a terminal. There the program may
// need to ask for a passphrase, and the user's interrupt reaches its children.
func Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	c := exec.CommandContext(ctx, name, args...)
	c.WaitDelay = time.Second
	if group, err := unix.IoctlGetInt(syscall.Stdin, unix.TIOCGPGRP); err != nil || group != syscall.Getpgrp() {
		c.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	}
	return c
}
