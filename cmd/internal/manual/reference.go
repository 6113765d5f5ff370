package manual

import (
	"fmt"
	"strings"

	"github.com/alecthomas/kong"
)

// Reference returns the Markdown reference of a program: its global flags, and then the usage, summary, arguments and
// flags of every visible command, under the headings of its help.
func Reference(program *kong.Node) string {
	var b strings.Builder
	described := map[string]string{}
	b.WriteString("## Global flags\n")
	flagTable(&b, program, described)
	var group string
	for _, command := range program.Leaves(true) {
		if g := command.ClosestGroup(); g != nil && g.Title != group {
			group = g.Title
			fmt.Fprintf(&b, "\n## %s\n", strings.TrimSuffix(group, ":"))
		}
		fmt.Fprintf(&b, "\n### %s\n\n%s\n\n", command.FullPath(), markdown(command.Help))
		fmt.Fprintf(&b, "`%s %s`\n", program.Name, command.Summary())
		flagTable(&b, command, described)
	}
	return b.String()
}

// longHelp is the length above which a flag's help is written only once, to keep the page short.
const longHelp = 55

// flagTable writes the positional arguments and visible flags of one command. described maps each flag and its help to
// the first command that has it.
func flagTable(b *strings.Builder, n *kong.Node, described map[string]string) {
	b.WriteString("\n| Option | Description |\n|---|---|\n")
	row := func(name, help string) {
		fmt.Fprintf(b, "| `%s` | %s |\n", strings.ReplaceAll(name, "|", `\|`), markdown(help))
	}
	for _, argument := range n.Positional {
		row("<"+argument.Name+">", argument.Help)
	}
	for _, f := range n.Flags {
		if f.Hidden {
			continue
		}
		name := "--" + f.Name
		if f.Short != 0 {
			name = "-" + string(f.Short) + ", " + name
		}
		if !f.IsBool() {
			name += "=" + f.FormatPlaceHolder()
		}
		if first, ok := described[name+f.Help]; ok && len(f.Help) > longHelp {
			row(name, "As for `"+first+"`.")
			continue
		}
		described[name+f.Help] = n.FullPath()
		row(name, f.Help)
	}
}

// markdown escapes the characters of help text that have a meaning in Markdown.
func markdown(text string) string {
	return strings.NewReplacer("|", `\|`, "*", `\*`, "<", `\<`).Replace(text)
}
