// Package settings reads etcd's flags, ETCD_* variables and configuration file, with etcd's precedence. It turns the
// settings that prime-etcd has into flags of its command line, and refuses the others with their equivalent.
package settings

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/primebft/prime/internal/sys/secret"
)

// prefix begins the names of etcd's environment variables.
const prefix = "ETCD_"

// serviceVariable matches the variables that Kubernetes injects for a service whose name begins with "etcd".
var serviceVariable = regexp.MustCompile(`_(SERVICE_HOST|SERVICE_PORT(_.+)?|PORT(_\d+_(TCP|UDP|SCTP)(_.+)?)?)$`)

// Result is a command line that includes the settings from other sources.
type Result struct {
	Command  string // empty if no server is started
	Args     []string
	Sources  []string // the variables, or the file, that settings were taken from
	Warnings []string
	LogLevel string // empty if it is not set
}

// given is a setting with its value.
type given struct {
	Setting
	value  string
	source string   // as messages name it
	args   []string // that set it
}

func newGiven(s Setting, value, source string) given {
	return given{s, value, source, []string{"--" + s.Flag + "=" + value}}
}

// isOff reports whether the value is empty or false.
func (g given) isOff() bool {
	on, notBool := strconv.ParseBool(g.value)
	return g.value == "" || notBool == nil && !on
}

// Resolve applies etcd's settings to a command line of prime-etcd. The environment is in the form of os.Environ.
// Commands that start no server are returned unchanged. The error has one line for each setting that is refused.
func Resolve(args, environ []string) (Result, error) {
	command := commandOf(args)
	if !slices.Contains([]string{"serve", "replica", "local"}, command) ||
		slices.Contains(args, "--help") || slices.Contains(args, "-h") {
		return Result{Args: args}, nil
	}
	r := Result{Command: command}
	flags, repeatedFlags := r.mergeRepeated(r.readFlags(args))
	variables, repeatedVariables := r.mergeRepeated(r.readVariables(environ))
	variables, conflicts := r.notOverridden(variables, flags)
	problems := slices.Concat(repeatedFlags, repeatedVariables, conflicts)
	chosen := slices.Concat(flags, variables)
	if i := slices.IndexFunc(chosen, func(g given) bool { return g.Flag == configFile && g.value != "" }); i >= 0 &&
		command == "serve" {
		chosen, conflicts = r.overrideWithFile(chosen[i].value, chosen)
		problems = append(problems, conflicts...)
	} else {
		for _, v := range variables {
			r.Sources = append(r.Sources, v.source)
		}
	}
	for _, g := range chosen {
		problems = append(problems, r.apply(command, g))
		enables := func(other given) bool { return other.Flag == g.needs && !other.isOff() }
		if command == "serve" && g.needs != "" && !slices.ContainsFunc(chosen, enables) {
			r.Warnings = append(r.Warnings, fmt.Sprintf("%s has no effect without --%s", g.source, g.needs))
		}
	}
	return r, errors.Join(problems...)
}

// notOverridden returns the variables whose flags are not given. etcd refuses a flag together with its variable, but
// command lines from before prime-etcd read variables must keep working. So the flag wins, unless that would ignore a
// security setting.
func (r *Result) notOverridden(variables, flags []given) (rest []given, problems []error) {
	for _, v := range variables {
		switch i := slices.IndexFunc(flags, func(f given) bool { return f.Flag == v.Flag }); {
		case i < 0 || v.Instead != "":
			rest = append(rest, v)
		case flags[i].value == v.value:
		case v.security || v.Flag == configFile:
			problems = append(problems, fmt.Errorf("%s: conflicts with --%s, and a security setting cannot be ignored; "+
				"set only one of them", v.source, v.Flag))
		default:
			r.Warnings = append(r.Warnings, fmt.Sprintf("%s is ignored, because --%s overrides it", v.source, v.Flag))
		}
	}
	return rest, problems
}

// commandOf returns the first argument that is neither a flag nor the value of one.
func commandOf(args []string) string {
	for i, arg := range args {
		if !strings.HasPrefix(arg, "-") && (i == 0 || strings.TrimLeft(args[i-1], "-") != logLevel) {
			return arg
		}
	}
	return ""
}

// readFlags returns etcd's flags, which may have one dash or two. It keeps all other arguments in r.Args.
func (r *Result) readFlags(args []string) (flags []given) {
	for i := 0; i < len(args); i++ {
		text := strings.TrimPrefix(strings.TrimPrefix(args[i], "-"), "-")
		name, value, hasValue := strings.Cut(text, "=")
		s, known := find(name)
		if !known || text == args[i] {
			r.Args = append(r.Args, args[i])
			continue
		}
		g := given{s, value, "--" + name, []string{"--" + s.Flag + text[len(name):]}}
		if !hasValue && i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
			i++
			g = newGiven(s, args[i], g.source)
		} else if !hasValue {
			g.value = "true"
		}
		flags = append(flags, g)
	}
	return flags
}

// readVariables returns etcd's variables that are not empty, and warns of unknown ones.
func (r *Result) readVariables(environ []string) (variables []given) {
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, prefix) || value == "" {
			continue
		}
		flag := strings.ToLower(strings.ReplaceAll(name[len(prefix):], "_", "-"))
		if s, known := find(flag); known && name == (Setting{Flag: flag}).Variable() {
			variables = append(variables, newGiven(s, value, name))
		} else if !serviceVariable.MatchString(name) {
			r.Warnings = append(r.Warnings, "unrecognized environment variable "+name)
		}
	}
	return variables
}

// overrideWithFile returns the settings of a configuration file. As in etcd, they replace all flags and variables. A
// security setting is never dropped that way, and neither is one that has to be refused.
func (r *Result) overrideWithFile(path string, others []given) (chosen []given, problems []error) {
	chosen, problems = readFile(path)
	unreadable := len(chosen) == 0 && len(problems) > 0
	r.Sources = []string{path}
	for _, g := range others {
		switch {
		case g.Flag == configFile:
		case g.Instead != "" || unreadable:
			chosen = append(chosen, g)
		case slices.ContainsFunc(chosen, func(f given) bool { return f.Flag == g.Flag && f.value == g.value }):
		case g.security:
			problems = append(problems, fmt.Errorf("%s: a configuration file replaces all flags and variables, but a "+
				"security setting cannot be ignored; move it into %s", g.source, path))
		default:
			r.Warnings = append(r.Warnings, fmt.Sprintf("%s is ignored, because %s replaces all flags and variables",
				g.source, path))
		}
	}
	return chosen, problems
}

// apply adds a setting to the command line, or returns why it is refused.
func (r *Result) apply(command string, g given) error {
	switch {
	case g.Instead != "":
		off := g.isOff() && g.value != "0" // a limit of 0 is not the absence of a limit
		if !off && !slices.Contains(g.Accepts, g.value) {
			return fmt.Errorf("%s: not supported: %s", g.source, g.Instead)
		}
	case secret.HasKey(g.value):
		return fmt.Errorf("%s: the value contains a private key; pass the path of a key file instead", g.source)
	case g.Flag == logLevel:
		if g.value == "panic" || g.value == "fatal" {
			g = newGiven(g.Setting, "error", g.source)
		}
		r.LogLevel, r.Args = g.value, append(r.Args, g.args...)
	case command != "serve" && strings.HasPrefix(g.source, prefix) && !g.security && g.Flag != configFile:
		if command == "replica" { // the frontend of local inherits the variable
			r.Warnings = append(r.Warnings, g.source+" has no effect on a replica; set it for prime-etcd serve")
		}
	case command != "serve":
		return fmt.Errorf("%s: prime-etcd %s does not take the settings of a frontend; remove it, and pass it to "+
			"prime-etcd serve", g.source, command)
	case g.security && g.list != noList && g.value != "" && len(g.items()) == 0:
		return fmt.Errorf("%s: the list has only empty items; specify a value, or remove the setting", g.source)
	default:
		r.Args = append(r.Args, g.args...)
	}
	return nil
}
