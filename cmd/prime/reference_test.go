package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// cliReference returns the Markdown reference of a program: its global flags, and then the usage, summary, arguments
// and flags of every visible command, under the headings of its help. Testing and import commands get only
// their summary.
func cliReference(program *kong.Node) string {
	const testingGroup = "Testing and analysis commands:"
	var b strings.Builder
	described := map[string]string{}
	b.WriteString("## Global flags\n")
	flagList(&b, program, described)
	var group string
	for _, command := range program.Leaves(true) {
		if g := command.ClosestGroup(); g != nil && g.Title != group {
			group = g.Title
			fmt.Fprintf(&b, "\n## %s\n", strings.TrimSuffix(group, ":"))
			if group == testingGroup {
				b.WriteString("\nRun a command with `--help` for its flags and the meaning of its output.\n\n")
			}
		}
		if group == testingGroup {
			b.WriteString(wrapItem("- `" + command.FullPath() + "`: " + markdown(command.Help)))
			continue
		}
		fmt.Fprintf(&b, "\n### %s\n\n%s\n\n", command.FullPath(), markdown(command.Help))
		if command.Name == "import" { // used once, and described with the migration
			b.WriteString("Run the command with `--help` for its flags.\n")
			continue
		}
		usage := strings.TrimSuffix(command.Summary(), " [flags]")
		if slices.ContainsFunc(command.Flags, plainJSON) {
			usage += " [--json]"
		}
		fmt.Fprintf(&b, "`%s %s`\n", program.Name, usage)
		flagList(&b, command, described)
	}
	return b.String()
}

// plainJSON reports whether f is a --json whose help says no more than the page's introduction.
func plainJSON(f *kong.Flag) bool { return f.Name == "json" && f.Help == "Print the result as JSON." }

// flagList writes the positional arguments and visible flags of one command. described maps each flag and its help to
// the first command that has it; later commands refer to that one, unless the flag is required.
func flagList(b *strings.Builder, n *kong.Node, described map[string]string) {
	b.WriteString("\n")
	item := func(name, help string) { b.WriteString(wrapItem("- `" + name + "`: " + markdown(help))) }
	for _, argument := range n.Positional {
		item("<"+argument.Name+">", argument.Help)
	}
	shared := map[string][]string{}
	for _, f := range n.Flags {
		if f.Hidden || plainJSON(f) || strings.HasPrefix(f.Help, "For tests:") {
			continue
		}
		name := "--" + f.Name
		if f.Short != 0 {
			name = "-" + string(f.Short) + ", " + name
		}
		if !f.IsBool() {
			name += "=" + f.FormatPlaceHolder()
		}
		if first, ok := described[name+f.Help]; ok && !f.Required && f.Name != "json" {
			shared[first] = append(shared[first], "--"+f.Name)
			continue
		}
		described[name+f.Help] = n.FullPath()
		item(name, f.Help)
	}
	for _, first := range slices.Sorted(maps.Keys(shared)) {
		item(strings.Join(shared[first], "`, `"), "As for `"+first+"`.")
	}
}

// wrapItem breaks a list item into lines of at most 120 columns.
func wrapItem(text string) string {
	if len(text) > 120 {
		if i := strings.LastIndex(text[:121], " "); i > 1 {
			return text[:i] + "\n" + wrapItem(" "+text[i:])
		}
	}
	return text + "\n"
}

// markdown escapes the characters of help text that have a meaning in Markdown.
func markdown(text string) string {
	return strings.NewReplacer("*", `\*`, "<", `\<`).Replace(text)
}
