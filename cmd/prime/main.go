// Command prime runs, makes and examines Prime clusters. There is one file per command; `prime --help` lists them.
package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"reflect"
	"strings"
	"syscall"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime/internal/variant"
)

// cli is the command line. A command is one field here and one file with a type that has Run(*globals) error, and Help() with
// an example; the order is that of the help.
type cli struct {
	Help        commandline.HelpFlag `short:"h" help:"Show help. Use prime COMMAND --help for a command."`
	ShowVersion versionFlag          `name:"version" help:"Show the version."`
	LogLevel    commandline.LogLevel `enum:"debug,info,warn,error" default:"info" help:"Log level: debug, info, warn or error. Logs go to standard error."`

	Init   initCmd   `cmd:"" group:"Basic commands:" help:"Create a whole cluster's keys and configuration."`
	Run    runCmd    `cmd:"" group:"Basic commands:" help:"Run one replica."`
	Submit submitCmd `cmd:"" group:"Basic commands:" help:"Submit updates and wait for their results."`
	Query  queryCmd  `cmd:"" group:"Basic commands:" help:"Read the application's state."`
	Status statusCmd `cmd:"" group:"Basic commands:" help:"Show the status of a replica or a cluster."`

	Keygen    keygenCmd    `cmd:"" group:"Setup commands:" help:"Generate one replica's key on its own machine."`
	Deal      dealCmd      `cmd:"" group:"Setup commands:" help:"Generate one replica's contribution to the threshold signature keys."`
	Join      joinCmd      `cmd:"" group:"Setup commands:" help:"Create the cluster configuration from all replicas' public key files."`
	Operators operatorsCmd `cmd:"" group:"Setup commands:" help:"Generate operator keys, or install them on a replica."`
	Clients   clientsCmd   `cmd:"" group:"Setup commands:" help:"Generate client keys."`
	Config    configCmd    `cmd:"" group:"Setup commands:" help:"Validate, show or import a configuration."`

	FirstStart firstStartCmd `cmd:"" group:"Operation commands:" help:"Confirm that a waiting replica has never run."`
	Top        topCmd        `cmd:"" group:"Operation commands:" help:"Show all replicas' status continuously."`
	Change     changeCmd     `cmd:"" group:"Operation commands:" help:"Reconfigure a running cluster."`
	Downgrade  downgradeCmd  `cmd:"" group:"Operation commands:" help:"Prepare a stopped replica for 1.9.0."`
	Report     reportCmd     `cmd:"" group:"Operation commands:" help:"Create a support bundle (no keys or payloads)."`
	Version    versionCmd    `cmd:"" group:"Operation commands:" help:"Show the version, revision and wire version."`

	Verify verifyCmd `cmd:"" group:"Client commands:" help:"Verify an update's receipt offline."`
	Watch  watchCmd  `cmd:"" group:"Client commands:" help:"Print a running replica's ordered stream."`
	Follow followCmd `cmd:"" group:"Client commands:" help:"Follow a cluster without trusting any single replica."`
	Proxy  proxyCmd  `cmd:"" group:"Client commands:" help:"Serve updates and queries over HTTP, for any language."`

	Recover    recoverCmd    `cmd:"" group:"Recovery commands:" help:"Make a replica rotate its session key and fetch fresh state at its next start."`
	Archive    archiveCmd    `cmd:"" group:"Recovery commands:" help:"Save, verify or edit a replica's key archive."`
	Rejuvenate rejuvenateCmd `cmd:"" group:"Recovery commands:" help:"Rejuvenate replicas one at a time (proactive recovery)."`
	Backup     backupCmd     `cmd:"" group:"Recovery commands:" help:"Back up a running cluster, or verify a backup."`
	Restore    restoreCmd    `cmd:"" group:"Recovery commands:" help:"Initialize a new cluster from a backup."`

	ConfirmMove confirmMoveCmd `cmd:"" group:"Recovery commands:" help:"Confirm that a copied directory is current."`

	Topology topologyCmd `cmd:"" group:"Overlay network commands:" help:"Create, import, validate, show or sign an overlay network topology."`
	Overlay  overlayCmd  `cmd:"" group:"Overlay network commands:" help:"Run one node of an overlay network between sites."`

	Demo    demoCmd         `cmd:"" group:"Testing and analysis commands:" help:"Run a temporary cluster under load on this machine."`
	Lab     labCmd          `cmd:"" group:"Testing and analysis commands:" help:"Inject attacks, crashes and network faults into a local cluster."`
	Bench   benchCmd        `cmd:"" group:"Testing and analysis commands:" help:"Measure throughput and latency."`
	Sim     simCmd          `cmd:"" group:"Testing and analysis commands:" help:"Run deterministic simulations with Byzantine faults."`
	Model   modelCmd        `cmd:"" group:"Testing and analysis commands:" help:"Calculate rejuvenation rates and replica placement at sites."`
	Variant variant.Command `cmd:"" group:"Testing and analysis commands:" help:"Build Prime with a randomized code layout, or compare two binaries."`

	Manpages   manpagesCmd   `cmd:"" hidden:"" help:"Write manual pages and shell completion, for packages."`
	StallWatch stallWatchCmd `cmd:"" hidden:"" help:"Watch for stalls of the whole machine, for demo and bench."`
}

// Exit codes, of every command.
const (
	exitDone   = commandline.ExitDone
	exitFailed = commandline.ExitFailed
	exitUsage  = commandline.ExitUsage

	exitUnknown  = 3 // of prime submit: an update may still be executed
	exitExecuted = 4 // of prime submit: an update was executed, but its result or receipt is missing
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
	if len(args) > 0 && strings.HasPrefix(args[0], "-i") {
		fmt.Fprint(errOut, hintForC)
		return exitUsage
	}
	on := commandline.New(ctx, in, out, errOut)
	return commandline.Run(on, grammar(args), args, globalsOf(on))
}

// grammar returns a cli, without the other commands if args name one. The parser's model of all commands would take
// a third of the program's start.
func grammar(args []string) any {
	var flags []reflect.StructField
	for field := range reflect.TypeFor[cli]().Fields() {
		_, isCommand := field.Tag.Lookup("cmd")
		_, hidden := field.Tag.Lookup("hidden") // manpages needs all commands
		if !isCommand {
			flags = append(flags, field)
		} else if !hidden && len(args) > 0 && args[0] == strings.ToLower(field.Name) {
			return reflect.New(reflect.StructOf(append(flags, field))).Interface()
		}
	}
	return new(cli)
}

// hintForC is the response to "prime -i ID", which starts a replica in the C implementation of Prime.
const hintForC = `prime: unknown flag -i: it belongs to the C implementation; start a replica with prime run --dir DIR
prime: see docs/operate/from-c.md for prime-classic, which takes the C implementation's command lines
`

func globalsOf(on *commandline.Invocation) *globals {
	return &globals{ctx: on.Context, in: on.In, out: on.Out, err: on.Err, log: on.Log}
}

// errReported is wrapped by errors that the command has already told in its own way.
var errReported = commandline.ErrReported

// usageError makes an error of the command line or the configuration: exit code 2.
func usageError(err error) error { return commandline.UsageError(err) }

// printJSON writes v to standard output as indented JSON and a line break.
func (g *globals) printJSON(v any) error { return (&commandline.Invocation{Out: g.out}).PrintJSON(v) }
