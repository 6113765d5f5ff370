package running

import (
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"runtime/debug"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/running/invocation"
	"github.com/primebft/prime/internal/sys/build"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/lastrun"
	"github.com/primebft/prime/internal/sys/logqueue"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Unattended runs what serves for years, and must not depend on whoever reads its standard error: that may hang or end.
// known is what the process lacks.
func Unattended(on *invocation.Invocation,
	serve func(on *invocation.Invocation, known func() []prime.Trouble) error) error {
	to, errOut := on.Err, on.Err
	if ownProcess(on) {
		endBySignal()
		to = ownError()
	}
	queue := logqueue.New(to)
	defer func() { _ = queue.Close() }() // nobody is left to be told
	return on.ErrorsTo(queue, func(on *invocation.Invocation) error {
		handleHangup(errOut, on.Log)
		limitMemory(errOut, on.Log)
		lacks := health.New(on.Log)
		queue.Tell(lacks)
		return serve(on, lacks.All)
	})
}

// ownProcess reports whether the command has the process for itself, which is not so in tests.
func ownProcess(on *invocation.Invocation) bool { return on.Err == os.Stderr }

// endBySignal chooses how the process ends if it finds itself wrong, or hangs and is sent SIGABRT: by that signal. Go
// would exit with code 2, which is that of a configuration that was refused, and service managers start nothing again
// for that. No core is left, because it would have the replica's keys, unless somebody asked for one.
func endBySignal() {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a reader that has ended is an error of the write
	if os.Getenv("GOTRACEBACK") == "crash" {
		return
	}
	var core unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_CORE, &core) == nil {
		core.Cur = 0
		if unix.Setrlimit(unix.RLIMIT_CORE, &core) != nil {
			return // better no restart than keys on a disk
		}
	}
	if keepMemory() != nil {
		return
	}
	debug.SetTraceback("crash")
}

// leastMemory is what a replica needs that does nothing. Without that, the Go runtime ends it at any moment.
const leastMemory = 192 << 20

// enoughMemory says that the process may have too little.
func enoughMemory() error {
	for name, which := range map[string]int{"ulimit -d, LimitDATA=": unix.RLIMIT_DATA,
		"ulimit -v, LimitAS=": unix.RLIMIT_AS} {
		var l unix.Rlimit
		if unix.Getrlimit(which, &l) == nil && l.Cur < leastMemory {
			return fmt.Errorf("the process is limited to %d MiB of memory (%s in its unit), but an idle replica needs %d MiB; "+
				"raise the limit", l.Cur>>20, name, leastMemory>>20)
		}
	}
	return nil
}

// keepCrashes has what the process prints in the end if it finds itself wrong kept in the replica's folder, too.
func keepCrashes(dir string, log *slog.Logger) {
	file, err := lastrun.OpenCrashFile(dir)
	if err == nil {
		err = debug.SetCrashOutput(file, debug.CrashOptions{}) // it has a descriptor of its own then
		_ = file.Close()
	}
	if err != nil {
		log.Warn("cannot set up the crash report file in the data directory", "error", err)
	}
}

// noteRefusal notes why a replica was not even opened, for prime status, unless one runs in the folder.
func noteRefusal(dir string, why error) {
	if _, err := vfs.Stat(filepath.Join(dir, config.NodeFile)); err != nil {
		return // it is no replica's
	}
	_ = dirlock.Aside(dir, func() error { return lastrun.Refused(dir, build.Known().String(), why) })
}
