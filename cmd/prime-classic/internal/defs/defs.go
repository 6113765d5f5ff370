// Package defs reads the C implementation's def.h. Each setting that differs from its C default is applied, refused,
// or named together with its equivalent.
package defs

import (
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/primebft/prime/internal/sys/textfile"
)

// File is the content of a def.h. The zero value stands for a missing file.
type File struct {
	Name                     string
	F, K                     *int   // nil if not defined
	ReplicaPath, ClientPath  string // prefixes of the sockets' paths; empty for the default
	DelayAttack, ReconAttack bool
	DelayTarget              time.Duration

	Applied  []string // the changed socket and attack settings
	Warnings []string // about changed settings that have no effect
	Variants []string // about the unsupported programs to which the file may belong
	Problems []string // about values that are invalid or unsupported
}

var (
	stringOrComment = regexp.MustCompile(`"(?:[^"\\\n]|\\.)*"|(?s:/\*.*?\*/)|//.*`)
	directive       = regexp.MustCompile(`(?m)^[ \t]*#[ \t]*(\w+)[ \t]*(\w*)(.*)`)
)

// Parse reads the text of the named file. It does not evaluate expressions or conditions.
func Parse(name, text string) File {
	f := File{Name: name, DelayTarget: 20 * time.Millisecond}
	code := stringOrComment.ReplaceAllStringFunc(text, func(s string) string {
		return strings.Repeat("\n", strings.Count(s, "\n"))
	})
	if bad := textfile.Check([]byte(strings.ReplaceAll(code, "#", ""))); bad != nil { // a C compiler refuses it too
		f.add(&f.Problems, "%v", bad)
	}
	names, values := f.scan(text)
	spire := values["NUM_SM"] != nil
	for _, name := range names {
		if _, known := settings[name]; known || !spire {
			f.define(name, slices.Compact(values[name]))
		}
	}
	switch {
	case values["NUM_F"] == nil:
		f.Problems = append(f.Problems, name+" does not define NUM_F; use the def.h of Prime 3.1 or later")
	case spire:
		f.add(&f.Variants, "NUM_SM shows that this is Spire's file, whose other settings and variant are not checked; "+
			"use prime/src/def.h")
	case values["GC_LAG"] != nil:
		f.add(&f.Variants, "GC_LAG shows that this is Prime 3.0 (Spire 1.0), which is not supported; use a later one")
	case values["NUM_SERVER_SLOTS"] != nil && values["MAX_NUM_SERVERS"] == nil:
		f.add(&f.Variants, "this is Prime 3, so start the daemons with --protocol 3.3; "+
			"Confidential Spire 2.0 (conf_prime) has the same file, but is not supported")
	case slices.Contains(values["RECONF"], "1"):
		f.add(&f.Variants, "RECONF is 1, but the configuration manager is not supported; run Spire without config_manager")
	}
	return f
}

// scan returns the defined names in the order of the file, and all values of each.
func (f *File) scan(text string) (names []string, values map[string][]string) {
	text = strings.NewReplacer("\\\r\n", "", "\\\n", "").Replace(text)
	text = stringOrComment.ReplaceAllStringFunc(text, func(s string) string {
		if s[0] == '"' {
			return s
		}
		return " "
	})
	values = map[string][]string{}
	conditions := 0
	for _, m := range directive.FindAllStringSubmatch(text, -1) {
		kind, name := m[1], m[2]
		switch {
		case strings.HasSuffix(name, "DEF_H"): // the include guard
		case kind == "endif":
			conditions = max(0, conditions-1)
		case kind == "define":
			if values[name] == nil {
				names = append(names, name)
			}
			values[name] = append(values[name], canonical(m[3]))
		case strings.HasPrefix(kind, "if"):
			conditions++
			fallthrough
		default:
			f.add(&f.Warnings, "%.60q is not evaluated; use only #define", strings.TrimSpace(m[0]))
		}
		// A definition that the compiler may skip must not start an attack or move a socket.
		uncertain := kind == "define" && conditions > 0 || kind == "undef" && values[name] != nil
		if s := settings[name]; uncertain && s.handling == applied {
			values[name] = append(values[name], s.defaults...)
		}
	}
	return names, values
}

func (f *File) add(list *[]string, format string, args ...any) {
	*list = append(*list, f.Name+": "+fmt.Sprintf(format, args...))
}

// canonical gives equal numbers the same spelling.
func canonical(value string) string {
	bare := strings.Trim(value, "() \t\r")
	if n, err := strconv.ParseInt(strings.TrimRight(bare, "uUlL"), 0, 64); err == nil {
		return strconv.FormatInt(n, 10)
	}
	if x, err := strconv.ParseFloat(strings.TrimRight(bare, "fF"), 64); err == nil {
		return strconv.FormatFloat(x, 'f', -1, 64)
	}
	return strings.TrimSpace(value)
}

// differs reports whether a canonical value is none of the C defaults.
func (s setting) differs(value string) bool {
	sum := fmt.Sprintf("#%08x", crc32.ChecksumIEEE([]byte(strings.Join(strings.Fields(value), ""))))
	return !slices.Contains(s.defaults, value) && !slices.Contains(s.defaults, sum)
}

func (f *File) define(name string, values []string) {
	s, known := settings[name]
	changed := slices.IndexFunc(values, s.differs)
	if changed < 0 {
		return
	}
	switch value := values[changed]; {
	case !known:
		f.add(&f.Warnings, "%s is not applied: Prime 3.1 to 4.1 have no such setting", name)
	case s.handling == named:
		f.add(&f.Warnings, "%s %.60s is not applied: %s", name, value, s.advice)
	case s.handling == refused:
		f.add(&f.Problems, "%s %.60s is not supported; build the applications with %s", name, value, s.defaults[0])
	case len(values) > 1 || !f.apply(name, value):
		list := &f.Warnings
		if len(s.defaults) == 0 { // no value can take its place
			list = &f.Problems
		}
		f.add(list, "cannot evaluate %s; define it once, outside any #if, as %s", name, s.advice)
	case len(s.defaults) > 0:
		f.Applied = append(f.Applied, name)
	}
}

// apply stores a changed value, if it is valid.
func (f *File) apply(name, value string) bool {
	number, err := strconv.Atoi(value)
	path, _ := strconv.Unquote(value)
	duration, isDuration := Seconds(value)
	switch {
	case name == "NUM_F" && err == nil:
		f.F = &number
	case name == "NUM_K" && err == nil:
		f.K = &number
	case name == "DELAY_ATTACK" && err == nil:
		f.DelayAttack = true
	case name == "RECON_ATTACK" && err == nil:
		f.ReconAttack = true
	case name == "DELAY_TARGET" && isDuration:
		f.DelayTarget = duration
	case name == "REPLICA_IPC_PATH" && path != "":
		f.ReplicaPath = path
	case name == "CLIENT_IPC_PATH" && path != "":
		f.ClientPath = path
	default:
		return false
	}
	return true
}

// Seconds parses a decimal number of seconds, from 0 to one day.
func Seconds(text string) (time.Duration, bool) {
	x, err := strconv.ParseFloat(text, 64)
	return time.Duration(x*float64(time.Second) + 0.5), err == nil && x >= 0 && x <= 86400
}
