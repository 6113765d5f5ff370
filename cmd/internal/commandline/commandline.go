// Package commandline is between the command line of a program and its commands: it parses the line, gives the command
// what it needs of the process, and turns its error into messages and an exit code.
package commandline

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/internal/running/invocation"
	"github.com/primebft/prime/internal/sys/secret"
)

// Exit codes, of every command.
const (
	ExitDone   = invocation.ExitDone
	ExitFailed = invocation.ExitFailed
	ExitUsage  = invocation.ExitUsage
)

// Package invocation has the parts that need no parser, which package service also uses.
type (
	Program    = invocation.Program
	Invocation = invocation.Invocation
)

var (
	New          = invocation.New
	ErrReported  = invocation.ErrReported
	UsageError   = invocation.UsageError
	IsUsageError = invocation.IsUsageError
)

// Run executes a command line and returns its exit code. The commands are a struct as package kong reads it. Their Run
// methods take the invocation, or what else is given here.
func Run(on *Invocation, commands any, args []string, others ...any) int {
	parser, err := kong.New(commands,
		kong.Name(on.Program.Name),
		kong.Description(on.Program.Description),
		kong.NoDefaultHelp(),
		kong.OptionFunc(RegisterMappers),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true, WrapUpperBound: 120}),
		kong.Writers(on.Out, on.Err),
		kong.Bind(on),
		kong.PostBuild(hideMissing),
		kong.Exit(func(int) {})) // exit codes are decided below
	if err != nil {
		fmt.Fprintln(on.Err, on.Program.Name+": command line:", err)
		return ExitFailed
	}
	if len(args) == 0 || args[0] == "help" { // people try it
		args = append(slices.Clone(args[min(1, len(args)):]), "--help")
	}
	gathered := gatherArguments(parser, args)
	command, err := parser.Parse(gathered)
	if errors.Is(err, ErrShown) {
		return ExitDone
	}
	if err := refuseKeys(command, args, err == nil); err != nil {
		return on.Report(err)
	}
	if err != nil {
		fmt.Fprintf(secret.Writer{To: on.Err}, "%s: %v\n%[1]s: see %[1]s --help, or %[1]s COMMAND --help for an example\n",
			on.Program.Name, explainSingleDash(parser, args, err))
		return ExitUsage
	}
	if err := refuseEmpty(command, gathered); err != nil {
		return on.Report(err)
	}
	return on.Report(command.Run(others...))
}

// refuseKeys refuses a private key on the command line, except in an argument with the tag payload. A command could
// otherwise store the key, or print a part of it.
func refuseKeys(command *kong.Context, args []string, parsed bool) error {
	for i, arg := range args {
		if !secret.HasKey(arg) || parsed && slices.ContainsFunc(command.Path, func(p *kong.Path) bool {
			return p.Positional != nil && p.Positional.Tag.Has("payload") && p.Positional.Target.String() == arg
		}) {
			continue
		}
		place := flagName.FindString(arg)
		if place == "" && i > 0 && !strings.Contains(args[i-1], "=") {
			place = flagName.FindString(args[i-1])
		}
		return UsageError(fmt.Errorf("%s: the value contains a private key; pass the path of a key file instead, and "+
			"replace the key if others can see command lines", cmp.Or(place, fmt.Sprint("argument ", i+1))))
	}
	return nil
}

var flagName = regexp.MustCompile(`^--[a-z][a-z0-9-]*`)

// ErrShown ends a command line that only wanted to be told something.
var ErrShown = errors.New("shown")
