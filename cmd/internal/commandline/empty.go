package commandline

import (
	"fmt"
	"slices"

	"github.com/alecthomas/kong"
)

// refuseEmpty refuses a flag or argument with an empty value, as from an unset shell variable, which a command would
// take for an absent one. It exempts payloads, flags and commands with the tag emptyok, and flags whose enum lists the
// empty value.
func refuseEmpty(command *kong.Context, args []string) error {
	if selected := command.Selected(); selected != nil && selected.Tag.Has("emptyok") {
		return nil
	}
	for _, p := range command.Path {
		if p.Positional != nil && isEmpty(p.Positional) {
			return UsageError(fmt.Errorf("<%s>: the argument is empty, perhaps from an unset shell variable; specify a value",
				p.Positional.Name))
		}
		if p.Flag == nil || p.Resolved || p.Flag.Tag.Has("emptyok") || p.Flag.Enum != "" { // the parser checks an enum
			continue
		}
		// The decoded value does not show an empty occurrence of a repeated flag, so this reads the argument.
		name, last := "--"+p.Flag.Name, len(args)-len(p.Remainder())-1
		if last < 0 || args[last] != "" && args[last] != name+"=" {
			continue
		}
		remedy := "specify a value, or omit the flag"
		if p.Flag.Required {
			remedy = "specify a value"
		}
		return UsageError(fmt.Errorf("%s: the value is empty, perhaps from an unset shell variable; %s", name, remedy))
	}
	return nil
}

// isEmpty reports whether an argument that was given is empty, or has an empty element.
func isEmpty(arg *kong.Positional) bool {
	if arg.Tag.Has("payload") || arg.Tag.Has("emptyok") {
		return false
	}
	list, _ := arg.Target.Interface().([]string)
	return arg.Target.Interface() == "" || slices.Contains(list, "")
}
