// Package manual writes manual pages and shell completion from a program's command line, so that they say what the
// program does.
package manual

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"
)

// About is what the pages say that no command does.
type About struct {
	Version string
	Date    time.Time
	Exit    []string // what exit codes mean, from 0 on
	More    string   // where there is more to read
}

// Pages are the manual pages of section 1 by file name: one for the program, and one for each of its commands.
func Pages(program *kong.Node, about About) map[string]string {
	pages := map[string]string{}
	write := func(n *kong.Node, name string, related []string) {
		p := page{about: about}
		p.whole(n, name, related)
		pages[name+".1"] = p.text.String()
	}
	var names []string
	for _, command := range shown(program) {
		names = append(names, program.Name+"-"+command.Name)
	}
	write(program, program.Name, names)
	for i, command := range shown(program) {
		write(command, names[i], []string{program.Name})
	}
	return pages
}

// shown are the commands below n that people are told of.
func shown(n *kong.Node) []*kong.Node {
	return slices.DeleteFunc(slices.Clone(n.Children), func(c *kong.Node) bool { return c.Hidden })
}

// page is one page while it is written, in the language of man(7).
type page struct {
	about About
	text  strings.Builder
}

func (p *page) whole(n *kong.Node, name string, related []string) {
	fmt.Fprintf(&p.text, ".TH %s 1 %s %s\n.SH NAME\n%s \\- %s\n", quoted(strings.ToUpper(name)),
		p.about.Date.UTC().Format(time.DateOnly), quoted("Prime "+p.about.Version), escaped(name),
		escaped(strings.TrimSuffix(n.Help, ".")))
	if n.Type == kong.ApplicationNode {
		p.program(n)
	} else {
		p.commands(n)
	}
	p.text.WriteString(".SH EXIT STATUS\n")
	for code, meaning := range p.about.Exit {
		fmt.Fprintf(&p.text, ".TP\n.B %d\n%s\n", code, escaped(meaning))
	}
	p.text.WriteString(".SH SEE ALSO\n")
	for i, other := range related {
		end := ","
		if i == len(related)-1 {
			end = ""
		}
		fmt.Fprintf(&p.text, ".BR %s (1)%s\n", escaped(other), end)
	}
	fmt.Fprintf(&p.text, ".PP\n%s\n", escaped(p.about.More))
}

// program lists the commands, and the flags that all of them take.
func (p *page) program(n *kong.Node) {
	fmt.Fprintf(&p.text, ".SH SYNOPSIS\n.B %s\n.I command\n[\\fIflags\\fR]\n.SH COMMANDS\n", escaped(n.Name))
	group := ""
	for _, c := range shown(n) {
		if c.Group != nil && c.Group.Title != group {
			group = c.Group.Title
			fmt.Fprintf(&p.text, ".SS %s\n", quoted(strings.TrimSuffix(group, ":")))
		}
		fmt.Fprintf(&p.text, ".TP\n.B %s\n%s\n", escaped(c.Name), escaped(c.Help))
	}
	p.text.WriteString(".SH OPTIONS\nEvery command takes these.\n")
	p.flags(n)
}

// commands has one command, and then those below it.
func (p *page) commands(n *kong.Node) {
	all := shown(n)
	if len(all) == 0 {
		all = []*kong.Node{n}
	}
	program := n.Parent
	p.text.WriteString(".SH SYNOPSIS\n")
	for i, c := range all {
		if i > 0 {
			p.text.WriteString(".br\n")
		}
		fmt.Fprintf(&p.text, "%s %s\n", escaped(program.Name), escaped(c.Summary()))
	}
	p.text.WriteString(".SH DESCRIPTION\n")
	for _, c := range all {
		if c != n {
			fmt.Fprintf(&p.text, ".SS %s\n%s\n", quoted(c.FullPath()), escaped(c.Help))
		}
		p.detail(c.Detail)
		for _, v := range c.Positional {
			fmt.Fprintf(&p.text, ".TP\n.I %s\n%s\n", escaped(v.Name), escaped(v.Help))
		}
		p.flags(c)
	}
}

// detail is text in paragraphs; indented lines are commands, and stay as they are.
func (p *page) detail(text string) {
	p.text.WriteString(".PP\n")
	verbatim := false
	for line := range strings.Lines(strings.TrimSpace(text) + "\n") {
		line = strings.TrimSuffix(line, "\n")
		if indented := strings.HasPrefix(line, "  "); indented != verbatim && line != "" {
			verbatim = indented
			p.text.WriteString(map[bool]string{true: ".PP\n.RS 4\n.nf\n", false: ".fi\n.RE\n.PP\n"}[verbatim])
		}
		switch {
		case line != "":
			fmt.Fprintln(&p.text, escaped(strings.TrimPrefix(line, "  ")))
		case !verbatim:
			p.text.WriteString(".PP\n")
		}
	}
	if verbatim {
		p.text.WriteString(".fi\n.RE\n")
	}
}

func (p *page) flags(n *kong.Node) {
	for _, f := range n.Flags {
		if f.Hidden {
			continue
		}
		name := "--" + f.Name
		if f.Short != 0 {
			name = "-" + string(f.Short) + ", " + name
		}
		value := ""
		if !f.IsBool() {
			value = "=" + f.FormatPlaceHolder()
		}
		fmt.Fprintf(&p.text, ".TP\n.BI %s %s\n%s\n", quoted(name), quoted(value), escaped(f.Help))
	}
}

// escaped is text that means itself: a line that begins with a dot or a quote would be a command.
func escaped(text string) string {
	text = strings.NewReplacer(`\`, `\e`, "-", `\-`, "…", "...", "–", "\\-").Replace(text)
	if strings.HasPrefix(text, ".") || strings.HasPrefix(text, "'") {
		text = `\&` + text
	}
	return strings.ReplaceAll(strings.ReplaceAll(text, "\n.", "\n\\&."), "\n'", "\n\\&'")
}

// quoted is one argument of a command of the page.
func quoted(text string) string { return `"` + strings.ReplaceAll(escaped(text), `"`, `""`) + `"` }
