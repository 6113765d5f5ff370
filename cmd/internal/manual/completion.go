package manual

import (
	"fmt"
	"strings"

	"github.com/alecthomas/kong"
)

// Completion is a script for each shell that completes the program's commands, flags, and values of which there are
// few. Everything else is completed as file names.
func Completion(program *kong.Node) map[string]string {
	places := placesBelow(program, "", nil)
	return map[string]string{
		"bash": bash(program.Name, places), "zsh": zsh(program.Name, places), "fish": fish(program.Name, places),
	}
}

// place is where a command line can be: behind the program's name, or behind a command.
type place struct {
	path     string // " change sign"; empty behind the program's name
	commands []word
	flags    []flag
}

// word is something to type.
type word struct{ text, help string }

type flag struct {
	word
	short  rune
	valued bool
	values []string // all that there are; none if there are many
}

// placesBelow is n and all that is below it. inherited are the flags that commands above it take, too.
func placesBelow(n *kong.Node, path string, inherited []flag) []place {
	here := place{path: path, flags: inherited}
	nodes := []*kong.Node{n}
	if n.DefaultCmd != nil { // its name can be left out
		nodes = append(nodes, n.DefaultCmd)
	}
	for _, n := range nodes {
		for _, f := range n.Flags {
			if f.Hidden {
				continue
			}
			made := flag{word: word{"--" + f.Name, brief(f.Help)}, short: f.Short, valued: !f.IsBool()}
			if f.Enum != "" {
				for _, value := range f.EnumSlice() {
					if value != "" {
						made.values = append(made.values, value)
					}
				}
			}
			here.flags = append(here.flags[:len(here.flags):len(here.flags)], made)
		}
	}
	var below []place
	for _, c := range shown(n) {
		here.commands = append(here.commands, word{c.Name, brief(c.Help)})
		common := here.flags
		if n.DefaultCmd != nil {
			common = inherited
		}
		below = append(below, placesBelow(c, path+" "+c.Name, common)...)
	}
	return append([]place{here}, below...)
}

// brief is the first sentence, in characters that mean nothing to a shell within single quotes.
func brief(help string) string {
	first, _, _ := strings.Cut(strings.ReplaceAll(help, "\n", " "), ". ")
	return strings.ReplaceAll(strings.TrimSuffix(first, "."), "'", "’")
}

// walk is the part that bash and zsh share: it follows the commands to where the line is, $at.
func walk(b *strings.Builder, places []place, words string) {
	fmt.Fprintf(b, "    local at= word\n    for word in %s; do\n        case \"$at $word\" in\n", words)
	for _, p := range places[1:] {
		fmt.Fprintf(b, "        '%s') at=\"$at $word\" ;;\n", p.path)
	}
	b.WriteString("        esac\n    done\n")
}

func bash(program string, places []place) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Completion of %s for bash.\n_%[1]s() {\n", program)
	b.WriteString("    local now=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD-1]}\n")
	b.WriteString("    if [[ $now == = ]]; then now=\n")
	b.WriteString("    elif [[ $before == = ]]; then before=${COMP_WORDS[COMP_CWORD-2]}; fi\n")
	walk(&b, places, `"${COMP_WORDS[@]:1:COMP_CWORD-1}"`)
	b.WriteString("    local commands= flags=\n    COMPREPLY=()\n    case \"$at $before\" in\n")
	for _, p := range places {
		for _, f := range p.flags {
			if !f.valued {
				continue
			}
			fmt.Fprintf(&b, "    '%s %s') ", p.path, f.text)
			if len(f.values) > 0 {
				fmt.Fprintf(&b, "COMPREPLY=($(compgen -W '%s' -- \"$now\")); ", strings.Join(f.values, " "))
			}
			b.WriteString("return ;;\n")
		}
	}
	b.WriteString("    esac\n    case $at in\n")
	for _, p := range places {
		fmt.Fprintf(&b, "    '%s') commands='%s' flags='%s' ;;\n", p.path, texts(p.commands), texts(words(p.flags)))
	}
	b.WriteString("    esac\n    [[ $now == -* ]] && commands=$flags\n")
	b.WriteString("    COMPREPLY=($(compgen -W \"$commands\" -- \"$now\"))\n}\n")
	fmt.Fprintf(&b, "complete -o default -F _%s %[1]s\n", program)
	return b.String()
}

func zsh(program string, places []place) string {
	var b strings.Builder
	fmt.Fprintf(&b, "#compdef %s\n# Completion of %[1]s for zsh.\n_%[1]s() {\n", program)
	b.WriteString("    local now=${words[CURRENT]} before=${words[CURRENT-1]}\n    local -a commands flags values\n")
	walk(&b, places, `"${(@)words[2,CURRENT-1]}"`)
	b.WriteString("    case \"$at $before\" in\n")
	for _, p := range places {
		for _, f := range p.flags {
			if !f.valued {
				continue
			}
			fmt.Fprintf(&b, "    '%s %s') ", p.path, f.text)
			if len(f.values) > 0 {
				fmt.Fprintf(&b, "values=(%s); _describe value values; return ;;\n", strings.Join(f.values, " "))
			} else {
				b.WriteString("_files; return ;;\n")
			}
		}
	}
	b.WriteString("    esac\n    case $at in\n")
	for _, p := range places {
		fmt.Fprintf(&b, "    '%s')\n        commands=(%s)\n        flags=(%s) ;;\n", p.path, described(p.commands),
			described(words(p.flags)))
	}
	b.WriteString(`    esac
    if [[ $now == -* ]]; then
        _describe -o flag flags
    elif (( $#commands )); then
        _describe command commands
    else
        _files
    fi
}
`)
	fmt.Fprintf(&b, "if [ \"$funcstack[1]\" = _%s ]; then _%[1]s \"$@\"; else compdef _%[1]s %[1]s; fi\n", program)
	return b.String()
}

func fish(program string, places []place) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Completion of %s for fish.\nfunction __%[1]s_at\n    set -l at ''\n", program)
	b.WriteString("    for word in (commandline -opc)[2..]\n        switch \"$at $word\"\n")
	for _, p := range places[1:] {
		fmt.Fprintf(&b, "            case '%s'\n                set at \"$at $word\"\n", p.path)
	}
	b.WriteString("        end\n    end\n    test \"$at\" = \"$argv[1]\"\nend\n")
	for _, p := range places {
		line := fmt.Sprintf("complete -c %s -n '__%[1]s_at \"%s\"'", program, p.path)
		for _, c := range p.commands {
			fmt.Fprintf(&b, "%s -f -a %s -d '%s'\n", line, c.text, c.help)
		}
		for _, f := range p.flags {
			fmt.Fprintf(&b, "%s -l %s", line, strings.TrimPrefix(f.text, "--"))
			if f.short != 0 {
				fmt.Fprintf(&b, " -s %c", f.short)
			}
			if len(f.values) > 0 {
				fmt.Fprintf(&b, " -x -a '%s'", strings.Join(f.values, " "))
			} else if f.valued {
				b.WriteString(" -r")
			}
			fmt.Fprintf(&b, " -d '%s'\n", f.help)
		}
	}
	return b.String()
}

func words(flags []flag) []word {
	all := make([]word, len(flags))
	for i, f := range flags {
		all[i] = f.word
	}
	return all
}

func texts(list []word) string {
	all := make([]string, len(list))
	for i, w := range list {
		all[i] = w.text
	}
	return strings.Join(all, " ")
}

// described is the list as zsh describes it.
func described(list []word) string {
	all := make([]string, len(list))
	for i, w := range list {
		all[i] = fmt.Sprintf("'%s:%s'", w.text, strings.ReplaceAll(w.help, ":", `\:`))
	}
	return strings.Join(all, " ")
}
