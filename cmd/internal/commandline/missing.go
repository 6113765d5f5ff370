package commandline

import (
	"reflect"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/internal/sys/build"
)

// Missing replaces a command that the minimal build leaves out. It is hidden from the help, and accepts any arguments,
// so that users see why the command is missing instead of an error about an unknown flag.
type Missing struct {
	Args []string `arg:"" optional:""`
}

// Run refuses.
func (*Missing) Run(command *kong.Context) error {
	return UsageError(build.Missing("the command " + command.Selected().Name))
}

// hideMissing prepares all commands of type Missing.
func hideMissing(k *kong.Kong) error {
	for _, command := range k.Model.Children {
		if command.Target.Type() == reflect.TypeFor[Missing]() {
			command.Hidden, command.Passthrough = true, true
		}
	}
	return nil
}

// CheckFaultFlags refuses the flags --wan and --puppet in the minimal build.
func CheckFaultFlags(wan string, puppet bool) error {
	switch {
	case build.Minimal && wan != "":
		return UsageError(build.Missing("--wan"))
	case build.Minimal && puppet:
		return UsageError(build.Missing("--puppet"))
	}
	return nil
}
