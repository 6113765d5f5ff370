package commandline

import (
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
