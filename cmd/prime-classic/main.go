// Command prime-classic replaces the programs of Prime's C implementation. It acts as gen_keys, prime or client if it
// is installed under that name, and otherwise takes the name as its first argument. It is separate from the prime
// command, because the C programs' protocol needs RSA-1024 and SHA-1. See docs/operate/from-c.md.
package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-classic/internal/defs"
	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/internal/sys/build"
)

// Like the C programs, all commands find their files in the working directory.
const (
	addressFile = "address.config"
	keysDir     = "keys"
	clusterDir  = "cluster"
)

func replicaDir(id int) string { return filepath.Join(clusterDir, fmt.Sprint("r", id)) }

type cli struct {
	Help     commandline.HelpFlag `short:"h" help:"Show help."`
	Version  versionFlag          `help:"Show the version."`
	LogLevel commandline.LogLevel `enum:"debug,info,warn,error" default:"info" help:"debug, info, warn or error."`

	GenKeys genKeysCmd `cmd:"" name:"gen_keys" help:"Create the keys and the replicas' data directories."`
	Prime   daemonCmd  `cmd:"" help:"Run one replica for an application of the C implementation."`
	Client  clientCmd  `cmd:"" help:"Submit updates through a local replica, and show their latency."`
}

// seed is set by prime variant. It is secret, so it must not appear in a log or on the network.
var seed string

type versionFlag bool

// BeforeReset is called by the parser before it checks for required flags.
func (versionFlag) BeforeReset(on *commandline.Invocation) error {
	fmt.Fprintln(on.Out, on.Program.Name, build.Known())
	if seed != "" {
		fmt.Fprintln(on.Out, "variant with seed", seed)
	}
	return commandline.ErrShown
}

// ipcFlags must be equal for a daemon and its application.
type ipcFlags struct {
	Protocol string `enum:"3.1,3.2,3.3,4,4.0,4.1" default:"4" help:"Version of the C implementation: ${enum}."`
	Sockets  string `placeholder:"DIR" help:"Directory of the two sockets. Default: the paths in def.h, or /tmp."`

	daemonPath, applicationPath, masterPath string // set by locate
}

// locate chooses the sockets of a server.
func (f *ipcFlags) locate(warnings io.Writer, d defs.File, id int) {
	path := func(setting, prefix, standard string) string {
		if prefix == "" {
			return standard
		}
		defined := fmt.Sprint(prefix, id)
		if f.Sockets == "" || defined == standard {
			return defined
		}
		fmt.Fprintf(warnings, "warning: %s: %s is not applied: --sockets selects %s\n", d.Name, setting, standard)
		return standard
	}
	dir := cmp.Or(f.Sockets, "/tmp")
	f.masterPath = ipc.MasterPath(dir, id) // Prime's def.h does not move it
	f.daemonPath = path("REPLICA_IPC_PATH", d.ReplicaPath, ipc.DaemonPath(dir, id))
	f.applicationPath = path("CLIENT_IPC_PATH", d.ClientPath, ipc.ApplicationPath(dir, id))
}

func (f ipcFlags) layout() ipc.Layout {
	if f.Protocol[0] == '3' {
		return ipc.V3
	}
	return ipc.V4
}

func usagef(format string, args ...any) error {
	return commandline.UsageError(fmt.Errorf(format, args...))
}

func inRange(flag string, value, most int) error {
	if value < 1 || value > most {
		return usagef("%s: %d is out of range; use 1 to %d", flag, value, most)
	}
	return nil
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	os.Exit(run(ctx, os.Args, os.Stdout, os.Stderr))
}

// run executes a command line that starts with the program's path, and returns its exit code.
func run(ctx context.Context, line []string, out, errOut io.Writer) int {
	args := line[1:]
	if name := filepath.Base(line[0]); slices.Contains([]string{"gen_keys", "prime", "client"}, name) {
		args = append([]string{name}, args...)
	}
	on := commandline.New(ctx, os.Stdin, out, errOut)
	on.Program = commandline.Program{Name: "prime-classic", Description: "The programs of Prime's C implementation."}
	return commandline.Run(on, new(cli), args)
}
