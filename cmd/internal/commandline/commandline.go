// Package commandline is between the command line of a program and its commands: it parses the line, gives the command
// what it needs of the process, and turns its error into messages and an exit code.
package commandline

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"regexp"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/secret"
)

// Exit codes, of every command.
const (
	ExitDone   = 0
	ExitFailed = 1
	ExitUsage  = 2 // wrong usage or configuration
)

// Program is what help and messages say of the program.
type Program struct{ Name, Description string }

// Invocation is one run of a command, with what the command needs of the process around it.
type Invocation struct {
	Program Program
	Context context.Context
	In      io.Reader
	Out     io.Writer // results: what scripts read
	Err     io.Writer // everything else
	Log     *slog.Logger

	level slog.LevelVar // of Log
}

// New is an invocation of prime that logs to errors.
func New(ctx context.Context, in io.Reader, out, errors io.Writer) *Invocation {
	on := &Invocation{Context: ctx, In: in, Out: out, Err: errors}
	on.Program = Program{"prime", "Byzantine fault tolerant state machine replication with bounded delay under attack."}
	on.Log = slog.New(slog.NewTextHandler(secret.Writer{To: errors}, &slog.HandlerOptions{Level: &on.level}))
	return on
}

// Run executes a command line and returns its exit code. The commands are a struct as package kong reads it. Their Run
// methods take the invocation, or what else is given here.
func (on *Invocation) Run(commands any, args []string, others ...any) int {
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
	command, err := parser.Parse(gatherArguments(parser, args))
	if errors.Is(err, ErrShown) {
		return ExitDone
	}
	if err := refuseKeys(command, args, err == nil); err != nil {
		return on.report(err)
	}
	if err != nil {
		fmt.Fprintf(secret.Writer{To: on.Err}, "%s: %v\n%[1]s: see %[1]s --help, or %[1]s COMMAND --help for an example\n",
			on.Program.Name, explainSingleDash(parser, args, err))
		return ExitUsage
	}
	return on.report(command.Run(others...))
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

// report prints what went wrong, one line for each fault, and chooses the exit code.
func (on *Invocation) report(err error) int {
	if err == nil {
		return ExitDone
	}
	problems := config.Problems(err)
	for _, p := range problems {
		fmt.Fprintln(on.Err, on.Program.Name+":", p)
	}
	if len(problems) > 0 {
		return ExitUsage
	}
	if !errors.Is(err, ErrReported) {
		fmt.Fprintln(on.Err, on.Program.Name+":", secret.Error(err))
	}
	if code, ok := errors.AsType[interface {
		error
		ExitCode() int
	}](err); ok {
		return code.ExitCode()
	}
	if IsUsageError(err) {
		return ExitUsage
	}
	return ExitFailed
}

// PrintJSON writes v to standard output as indented JSON and a line break.
func (on *Invocation) PrintJSON(v any) error {
	e := json.NewEncoder(on.Out)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// PrintLine writes v to standard output as one line of JSON.
func (on *Invocation) PrintLine(v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	_, err = on.Out.Write(append(text, '\n'))
	return err
}

// ErrReported is wrapped by errors that the command has already told in its own way.
var ErrReported = errors.New("reported")

// ErrShown ends a command line that only wanted to be told something.
var ErrShown = errors.New("shown")

// UsageError makes an error one of the command line or the configuration: its exit code is ExitUsage.
func UsageError(err error) error { return usageError{err} }

// IsUsageError reports whether an error is one of the command line or the configuration.
func IsUsageError(err error) bool {
	_, is := errors.AsType[usageError](err)
	return is || errors.Is(err, errkind.ErrInvalid)
}

type usageError struct{ error }

func (usageError) ExitCode() int   { return ExitUsage }
func (u usageError) Unwrap() error { return u.error }
