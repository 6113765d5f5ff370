package commandline

import "io"

// ErrorsTo does a part of a command with another standard error, and reports the part's own error there, too.
func (on *Invocation) ErrorsTo(errors io.Writer, part func(*Invocation) error) error {
	other := New(on.Context, on.In, on.Out, errors)
	other.Program = on.Program
	other.level.Set(on.level.Level())
	if code := other.report(part(other)); code != ExitDone {
		return reported(code)
	}
	return nil
}

// reported is an exit code whose reason has been told.
type reported int

func (reported) Error() string   { return ErrReported.Error() }
func (reported) Unwrap() error   { return ErrReported }
func (r reported) ExitCode() int { return int(r) }
