// Command prime-etcd is a store with etcd's API that no single member can make lie: its replicas are Prime's, and its
// fronts, which serve etcd's clients, believe none of them. There is one file per command; `prime-etcd --help` lists
// them.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/primebft/prime/cmd/internal/commandline"
)

// name is what people call the program.
const name = "prime-etcd"

// cli is the command line; the order is that of the help.
type cli struct {
	Help        commandline.HelpFlag `short:"h" help:"Show help. Use prime-etcd COMMAND --help for a command."`
	ShowVersion versionFlag          `name:"version" help:"Show the version."`
	LogLevel    commandline.LogLevel `enum:"debug,info,warn,error" default:"info" help:"Log level: debug, info, warn or error. Logs go to standard error."`

	Local        localCmd     `cmd:"" group:"Basic commands:" help:"Run a whole cluster and a frontend on this machine."`
	Init         initCmd      `cmd:"" group:"Basic commands:" help:"Create the keys and configuration of a cluster's replicas and frontends."`
	Replica      replicaCmd   `cmd:"" group:"Basic commands:" help:"Run one replica."`
	Serve        serveCmd     `cmd:"" emptyok:"" group:"Basic commands:" help:"Run a frontend, which serves the etcd API to clients."`
	Keygen       keygenCmd    `cmd:"" group:"Frontend commands:" help:"Create the key and directory of a frontend."`
	Frontends    frontendsCmd `cmd:"" group:"Frontend commands:" help:"List the authorized frontends by name."`
	Import       importCmd    `cmd:"" group:"Maintenance commands:" help:"Import an etcd snapshot into an empty store."`
	BumpRevision bumpCmd      `cmd:"" group:"Maintenance commands:" help:"Raise the revision and mark it compacted, so that watchers list again."`
	Quota        quotaCmd     `cmd:"" group:"Maintenance commands:" help:"Set the storage quota."`
	Limits       limitsCmd    `cmd:"" group:"Maintenance commands:" help:"Show or set the limits of requests and transactions."`
	Version      versionCmd   `cmd:"" group:"Maintenance commands:" help:"Show the versions of prime-etcd and of the etcd code in it."`

	Manpages manpagesCmd `cmd:"" hidden:"" help:"Write manual pages and shell completion, for packages."`
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // back to the default: a second signal ends at once
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run executes one command line in this process and returns its exit code.
func run(ctx context.Context, args []string, in io.Reader, out, errOut io.Writer) int {
	on := commandline.New(ctx, in, out, errOut)
	on.Program = commandline.Program{Name: name, Description: "An etcd-compatible store that stays correct when one " +
		"member is compromised. Use prime to monitor, reconfigure and back up its clusters."}
	return runWithSettings(on, args)
}
