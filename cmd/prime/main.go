// Command prime runs, makes and examines Prime clusters. There is one file per command; `prime --help` lists them.
package main

import (
	"context"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime/internal/bench"
	"github.com/primebft/prime/cmd/prime/internal/demo"
	"github.com/primebft/prime/cmd/prime/internal/lab"
	"github.com/primebft/prime/cmd/prime/internal/load"
	"github.com/primebft/prime/cmd/prime/internal/planning"
	"github.com/primebft/prime/cmd/prime/internal/simulate"
	"github.com/primebft/prime/cmd/prime/internal/variant"
)

// cli is the command line. A command is one field here and one file with a type that has Run(*globals) error, and Help() with
// an example; the order is that of the help.
type cli struct {
	Help        commandline.HelpFlag `short:"h" help:"Show help; for one command with prime COMMAND --help."`
	ShowVersion versionFlag          `name:"version" help:"Show the version, as prime version does."`
	LogLevel    commandline.LogLevel `enum:"debug,info,warn,error" default:"info" help:"What to log on standard error: debug, info, warn or error."`

	Init       initCmd       `cmd:"" help:"Make a runnable cluster folder in one step."`
	Keygen     keygenCmd     `cmd:"" help:"Make one replica's key on its own machine."`
	Deal       dealCmd       `cmd:"" help:"Deal key shares to everybody, for a cluster with threshold signatures."`
	Join       joinCmd       `cmd:"" help:"Make a cluster of everybody's public files."`
	Change     changeCmd     `cmd:"" help:"Change a running cluster."`
	Operators  operatorsCmd  `cmd:"" help:"Make operators' keys, and say at a replica who may change its cluster."`
	Config     configCmd     `cmd:"" help:"Check, show or import a configuration."`
	Topology   topologyCmd   `cmd:"" help:"Make, check, show, import or sign the topology of an overlay network."`
	Run        runCmd        `cmd:"" help:"Run one replica."`
	Overlay    overlayCmd    `cmd:"" help:"Run one node of an overlay network between sites."`
	Submit     submitCmd     `cmd:"" help:"Submit updates to a running replica and wait for their results."`
	Verify     verifyCmd     `cmd:"" help:"Check a receipt of an update, without the cluster."`
	Watch      watchCmd      `cmd:"" help:"Print the ordered stream of a running replica."`
	Follow     followCmd     `cmd:"" help:"Follow a cluster from outside, and believe no single replica."`
	Status     statusCmd     `cmd:"" help:"Show where a running replica is."`
	Top        topCmd        `cmd:"" help:"Show how all replicas of a cluster are, live."`
	Report     reportCmd     `cmd:"" help:"Pack what whoever helps you with a cluster needs to know, without keys and updates."`
	Recover    recoverCmd    `cmd:"" help:"Let a replica that is not to be trusted come back with a new key."`
	Backup     backupCmd     `cmd:"" help:"Write the state of a running cluster to a file, or check such a file."`
	Restore    restoreCmd    `cmd:"" help:"Let a new cluster begin with a backup."`
	Rejuvenate rejuvenateCmd `cmd:"" help:"Clean the replicas of a running cluster in turn, so that no attacker has time."`

	// These try clusters out.
	Demo    demo.Command     `cmd:"" help:"Run a whole cluster on this machine for a moment, with load, and watch it."`
	Lab     lab.Command      `cmd:"" help:"Attack a cluster on this machine, break its links, kill its leader, and watch what follows."`
	Bench   bench.Command    `cmd:"" help:"Measure a cluster."`
	Sim     simulate.Command `cmd:"" help:"Run the protocol in simulated worlds that try to break it."`
	Model   planning.Command `cmd:"" help:"Say how often replicas have to be cleaned, and how to spread them over sites."`
	Variant variant.Command  `cmd:"" help:"Build Prime with a code layout of its own, or compare the layouts of two programs."`

	Version versionCmd `cmd:"" help:"Show version, revision and wire version."`

	Manpages   manpagesCmd     `cmd:"" hidden:"" help:"Write manual pages and shell completion, for packages."`
	StallWatch load.StallWatch `cmd:"" hidden:"" help:"Watch for stalls of the whole machine, for demo and bench."`
	FloorNode  bench.FloorNode `cmd:"" hidden:"" help:"One process of the floor, for bench."`
	BulkNode   bench.BulkNode  `cmd:"" hidden:"" help:"One process of a state transfer, for bench."`
}

// Exit codes, of every command.
const (
	exitDone   = commandline.ExitDone
	exitFailed = commandline.ExitFailed
	exitUsage  = commandline.ExitUsage

	exitUnknown = 3 // of prime submit --number: an update may still be executed
)

// globals is what every command gets.
type globals struct {
	ctx context.Context // ended by the first SIGINT or SIGTERM; the second ends the process
	in  io.Reader
	out io.Writer // results: what scripts read
	err io.Writer // everything else
	log *slog.Logger
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // back to the default: a second signal ends at once
	os.Exit(runContext(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run executes one command line in this process and returns its exit code.
func run(args []string, in io.Reader, out, err io.Writer) int {
	return runContext(context.Background(), args, in, out, err)
}

// runContext is run with an end from outside.
func runContext(ctx context.Context, args []string, in io.Reader, out, errOut io.Writer) int {
	on := commandline.New(ctx, in, out, errOut)
	return on.Run(new(cli), args, globalsOf(on))
}

func globalsOf(on *commandline.Invocation) *globals {
	return &globals{ctx: on.Context, in: on.In, out: on.Out, err: on.Err, log: on.Log}
}

// errReported is wrapped by errors that the command has already told in its own way.
var errReported = commandline.ErrReported

// usageError makes an error of the command line or the configuration: exit code 2.
func usageError(err error) error { return commandline.UsageError(err) }

// printJSON writes v to standard output as indented JSON and a line break.
func (g *globals) printJSON(v any) error { return (&commandline.Invocation{Out: g.out}).PrintJSON(v) }

// pause waits, or returns why it does not.
func pause(ctx context.Context, d time.Duration) error { return commandline.Pause(ctx, d) }
