package running

import (
	"cmp"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/sys/vfs"
)

// handleHangup makes SIGHUP reopen standard error, if that is a file, instead of ending the process. If the process
// logs to a terminal and that terminal is gone, it stops as for SIGTERM, unless it runs under nohup.
func handleHangup(errOut io.Writer, log *slog.Logger) {
	if errOut != os.Stderr { // a test shares the process
		return
	}
	path, _ := vfs.Readlink("/proc/self/fd/2") // now, because the link follows a rename; only Linux has it
	files := []*os.File{os.Stderr}
	if out, _ := vfs.Readlink("/proc/self/fd/1"); out == path {
		files = append(files, os.Stdout)
	}
	interactive := hasTerminal() && !signal.Ignored(syscall.SIGHUP)
	OnHangup(func() {
		if interactive && !hasTerminal() {
			interactive = false // a second SIGTERM would skip the drain
			_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
			return
		}
		for _, f := range files {
			if err := Reopen(f, path); err != nil {
				log.Warn("cannot reopen the log file; still writing to the old one", "error", err)
			}
		}
		log.Info("received SIGHUP, which only reopens log files")
	})
}

// hasTerminal reports whether standard error is a terminal that has not been closed.
func hasTerminal() bool {
	_, err := unix.IoctlGetWinsize(syscall.Stderr, unix.TIOCGWINSZ)
	return err == nil
}

// OnHangup calls handle on another goroutine for each SIGHUP, until stop is called.
func OnHangup(handle func()) (stop func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP)
	go func() {
		for range signals {
			handle()
		}
	}()
	return func() {
		signal.Stop(signals)
		close(signals)
	}
}

// Reopen makes f append to the file that path names now, and creates that file if needed. Concurrent writes go to the
// old file or to the new one. It does nothing if path is empty or f is not a regular file.
func Reopen(f *os.File, path string) error {
	old, err := f.Stat()
	if err != nil || path == "" || !old.Mode().IsRegular() {
		return err
	}
	if now, err := vfs.Stat(path); err == nil && vfs.SameFile(old, now) {
		return nil
	}
	next, err := vfs.OpenOS(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, old.Mode().Perm())
	if err != nil {
		return err
	}
	defer next.Close()
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	closed := raw.Control(func(fd uintptr) {
		if err = unix.Dup2(int(next.Fd()), int(fd)); int(fd) > syscall.Stderr {
			unix.CloseOnExec(int(fd))
		}
	})
	return cmp.Or(closed, err)
}
