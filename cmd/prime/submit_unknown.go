package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/secret"
	"github.com/primebft/prime/internal/sys/shell"
)

// unknownError says that an update may still be executed.
type unknownError struct {
	why   string
	then  string // what else to do; may be empty
	again string // the command that submits it again under its number; may be empty
}

// Error says how to ask again.
func (e *unknownError) Error() string {
	text := "the update may still be executed: " + e.why
	if e.then != "" {
		text += "; " + e.then
	}
	if e.again != "" {
		text += "; to retry without executing it twice: " + e.again
	}
	return text
}

// errUnknown is the end of a command that says so by its exit code, too.
var errUnknown error = unknownOutcome{errReported}

type unknownOutcome struct{ error }

func (unknownOutcome) ExitCode() int   { return exitUnknown }
func (u unknownOutcome) Unwrap() error { return u.error }

// errExpired marks the outcome of a resubmitted update whose number the replicas have forgotten.
var errExpired = errors.New("the number has expired")

// expired explains the refusal of a resubmitted update. Replicas give the same one for both causes.
func expired(err error) error {
	return errkind.Mark(fmt.Errorf("not executed now, because the number is too old or belongs to an update with "+
		"another payload; check that both are the original ones, or %s: %w", lookInStream, err), errExpired)
}

// isUnknownOutcome reports whether the update that failed with err may have been executed, or may still be.
func isUnknownOutcome(err error) bool {
	return errors.As(err, new(*unknownError)) || errors.Is(err, errExpired)
}

// executedError is a failure after an update was executed. It has its own exit code, so that no script takes it for a
// refusal and submits the update again.
type executedError struct{ error }

func (executedError) ExitCode() int   { return exitExecuted }
func (e executedError) Unwrap() error { return e.error }

// exitFor returns the error that ends the command after err has been reported.
func exitFor(err error) error {
	switch {
	case isUnknownOutcome(err), errors.Is(err, errUnknown):
		return errUnknown
	case errors.As(err, new(executedError)):
		return executedError{errReported}
	}
	return errReported
}

// exitAfter adds a reported failure to the exit of the earlier lines. An unknown outcome takes precedence over an
// execution, and that over a refusal.
func exitAfter(earlier, err error) error {
	if next := exitFor(err); earlier == nil || next != errReported && earlier != errUnknown {
		return next
	}
	return earlier
}

var errUnprinted error = executedError{errors.New("the update was executed, but its result cannot be printed")}

// unprinted explains an error in printing a result. It returns nil for nil.
func unprinted(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: %w", errUnprinted, err)
}

// errExecuted is what is left to say of an update that was executed long ago, or whose result is too large.
var errExecuted = errors.New("already executed; its position and result are no longer available, " +
	"or the result is too large")

// repeated is the number of an update that was submitted before; 0 if this one is new.
func (c *submitCmd) repeated() uint64 {
	if c.Number == nil {
		return 0
	}
	return c.Number.seq
}

// judge finds what an error means for the update: refused, which is the error itself, or perhaps executed.
func (c *submitCmd) judge(client *control.Client, s *submission, err error) error {
	var unknown *unknownError
	var f *control.Failure
	isUnknown, isFailure := errors.As(err, &unknown), errors.As(err, &f)
	if c.repeated() == 0 && s.err == nil {
		if isUnknown && s.number.Load() == 0 {
			client.Withdraw()
			err = errors.New(unknown.why)
		}
		if !isFailure && s.number.Load() == 0 { // it has not been handed in before its number is said
			return fmt.Errorf("the replica did not accept the update and will not execute it: %w", err)
		}
	}
	switch {
	case isFailure && f.Code == control.Lost:
		return errExecuted
	case isFailure && f.Code == control.Expired && c.repeated() != 0:
		return expired(err)
	case isUnknown:
	case c.repeated() != 0: // whatever became of it this time
		unknown = &unknownError{why: err.Error()}
	case s.err != nil, isFailure && f.Code != control.Unknown:
		return err
	default:
		unknown = &unknownError{why: err.Error()}
	}
	if number := max(s.number.Load(), c.repeated()); number != 0 {
		unknown.again = c.again(c.number(number), s.payload)
	}
	return unknown
}

// unreached is the end of a command that could not speak to the replica.
func (c *submitCmd) unreached(g *globals, err error) error {
	if c.repeated() == 0 || commandline.IsUsageError(err) {
		return err
	}
	err = &unknownError{why: err.Error()}
	fmt.Fprintln(g.err, "prime:", err)
	out := bufio.NewWriter(g.out)
	return errors.Join(c.printFailure(out, &submission{}, err), out.Flush(), errUnknown)
}

// mostShown is the longest update that is shown in a command.
const mostShown = 200

// again is the command that submits an update again under its number.
func (c *submitCmd) again(number updateNumber, payload []byte, flags ...string) string {
	words := append([]string{"prime", "submit", "--dir", shell.Name(c.Dir), "--number", number.String()}, flags...)
	if c.Result {
		words = append(words, "--result")
	}
	if len(payload) > mostShown || secret.Redact(string(payload)) != string(payload) {
		return shell.Command(words...) + " followed by the update"
	}
	if len(payload) > 0 && payload[0] == '-' {
		words = append(words, "--")
	}
	return shell.Command(append(words, string(payload))...)
}

// undecided is an update without a result as scripts see it.
type undecided struct {
	// Outcome is unknown: submit it again under its number; refused: it was not executed; executed: it was; or expired:
	// only the ordered stream can tell whether it was.
	Outcome string `json:"outcome"`
	Seq     uint64 `json:"seq"`    // its number; 0 if it has none
	Number  string `json:"number"` // with the client that gave it, as --number takes it; empty if it has expired
	Line    int    `json:"line"`   // of standard input; 0 if it was an argument
	Error   string `json:"error,omitempty"`
}

// printExecuted tells of an update whose result cannot be shown. number is used if the update is new.
func (c *submitCmd) printExecuted(g *globals, out *bufio.Writer, number updateNumber) error {
	if c.repeated() != 0 {
		number = *c.Number
	}
	if c.Result {
		return executedError{fmt.Errorf("update %d was %w", number.seq, errExecuted)}
	}
	if c.JSON {
		u := undecided{Outcome: "executed", Seq: number.seq, Number: number.String(), Line: c.line}
		return unprinted(json.NewEncoder(out).Encode(u))
	}
	_, err := fmt.Fprintf(g.err, "prime: update %d was %v\n", number.seq, errExecuted)
	return unprinted(err)
}

// printFailure tells a script that says --number what became of an update.
func (c *submitCmd) printFailure(out *bufio.Writer, s *submission, err error) error {
	if !c.JSON || c.Number == nil {
		return nil
	}
	u := undecided{Outcome: "refused", Seq: max(s.number.Load(), c.repeated()), Line: s.line, Error: err.Error()}
	u.Number = c.number(u.Seq).String()
	switch {
	case errors.As(err, new(*unknownError)):
		u.Outcome = "unknown"
	case errors.Is(err, errExpired):
		u.Outcome, u.Number = "expired", ""
	}
	return json.NewEncoder(out).Encode(u)
}
