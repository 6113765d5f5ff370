// Package invocation gives a command its streams and its log, and turns its error into messages and an exit code.
package invocation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"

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

	Level slog.LevelVar // of Log
}

// New is an invocation of prime that logs to errors.
func New(ctx context.Context, in io.Reader, out, errors io.Writer) *Invocation {
	on := &Invocation{Context: ctx, In: in, Out: out, Err: errors}
	on.Program = Program{"prime", "Byzantine fault tolerant state machine replication with bounded delay under attack."}
	on.Log = slog.New(slog.NewTextHandler(secret.Writer{To: errors}, &slog.HandlerOptions{Level: &on.Level}))
	return on
}

// Report prints what went wrong, one line for each fault, and chooses the exit code.
func (on *Invocation) Report(err error) int {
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

// ErrorsTo does a part of a command with another standard error, and reports the part's own error there, too.
func (on *Invocation) ErrorsTo(errors io.Writer, part func(*Invocation) error) error {
	other := New(on.Context, on.In, on.Out, errors)
	other.Program = on.Program
	other.Level.Set(on.Level.Level())
	if code := other.Report(part(other)); code != ExitDone {
		return reported(code)
	}
	return nil
}

// reported is an exit code whose reason has been told.
type reported int

func (reported) Error() string   { return ErrReported.Error() }
func (reported) Unwrap() error   { return ErrReported }
func (r reported) ExitCode() int { return int(r) }
