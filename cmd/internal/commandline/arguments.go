package commandline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// gatherArguments moves the elements of a positional list together, if flags separate them. The parser accepts such a
// list only in one piece.
func gatherArguments(parser *kong.Kong, args []string) []string {
	for range args {
		traced, err := kong.Trace(parser, args)
		if err != nil || traced.Error == nil {
			break
		}
		list := slices.IndexFunc(traced.Path, func(p *kong.Path) bool {
			return p.Positional != nil && p.Positional.IsSlice()
		})
		if list < 0 {
			break
		}
		end := len(args) - len(traced.Path[list].Remainder())
		stray := len(args) - len(traced.Path[len(traced.Path)-1].Remainder())
		if end < 0 || stray <= end || stray >= len(args) || strings.HasPrefix(args[stray], "-") {
			break
		}
		args = slices.Concat(args[:end], args[stray:stray+1], args[end:stray], args[stray+1:])
	}
	return args
}

// explainSingleDash replaces the error for a long flag with one dash, which the parser reads as several short flags.
func explainSingleDash(parser *kong.Kong, args []string, err error) error {
	if !strings.HasPrefix(err.Error(), "unknown flag -") || strings.HasPrefix(err.Error(), "unknown flag --") {
		return err
	}
	long := map[string]bool{}
	_ = kong.Visit(parser.Model, func(node kong.Visitable, next kong.Next) error {
		if f, ok := node.(*kong.Flag); ok && len(f.Name) > 1 {
			long["-"+f.Name] = true
		}
		return next(nil)
	})
	for _, arg := range args {
		if name, _, _ := strings.Cut(arg, "="); long[name] {
			return fmt.Errorf("unknown flag %s; write -%[1]s, with two dashes", name)
		}
	}
	return err
}
