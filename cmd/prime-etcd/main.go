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
	Help        commandline.HelpFlag `short:"h" help:"Show help; for one command with prime-etcd COMMAND --help."`
	ShowVersion versionFlag          `name:"version" help:"Show the version, as prime-etcd version does."`
	LogLevel    commandline.LogLevel `enum:"debug,info,warn,error" default:"info" help:"What to log on standard error: debug, info, warn or error."`

	Local   localCmd   `cmd:"" help:"Run a whole cluster and a front on this machine."`
	Init    initCmd    `cmd:"" help:"Make the folders of a cluster's replicas and fronts."`
	Replica replicaCmd `cmd:"" help:"Run one replica."`
	Serve   serveCmd   `cmd:"" help:"Run a front: etcd's API, beside its clients."`
	Keygen  keygenCmd  `cmd:"" help:"Make the folder of one more front."`
	Import  importCmd  `cmd:"" help:"Fill an empty store with a snapshot of etcd."`
	Quota   quotaCmd   `cmd:"" help:"Say how much the store may hold."`
	Version versionCmd `cmd:"" help:"Show the versions of this program and of etcd in it."`
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // back to the default: a second signal ends at once
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run executes one command line in this process and returns its exit code.
func run(ctx context.Context, args []string, in io.Reader, out, errOut io.Writer) int {
	on := commandline.New(ctx, in, out, errOut)
	on.Program = commandline.Program{Name: name, Description: "An etcd that no single member can make lie. " +
		"The program prime watches, changes and backs up its clusters."}
	return on.Run(new(cli), args)
}
