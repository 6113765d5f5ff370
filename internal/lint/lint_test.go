package lint

import (
	"bytes"
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestSizes: a file that needs more than 500 lines, or a function that needs more than 70, does more than one thing.
func TestSizes(t *testing.T) {
	t.Parallel()
	for _, s := range tree(t) {
		if lines := bytes.Count(s.text, []byte("\n")); lines > 500 {
			t.Errorf("%s has %d lines: at most 500", s.path, lines)
		}
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Body != nil {
				if lines := s.line(f.End()) - s.line(f.Pos()) + 1; lines > 70 {
					t.Errorf("%s:%d: %s has %d lines: at most 70", s.path, s.line(f.Pos()), f.Name.Name, lines)
				}
			}
		}
	}
}

// mayImport lists, for the rooms of the house that are restricted, the packages of the project that they may import. A name
// that ends in / stands for everything below it. Test files are free.
var mayImport = map[string][]string{
	".": {"app", "config", "internal/build", "internal/delivery", "internal/marker", "internal/node", "internal/ownclient",
		"internal/replica", "internal/troubles", "storage/file", "threshold", "transport"},
	"internal/replica": {"app", "config", "internal/address", "internal/clientwire", "internal/clock",
		"internal/delivery", "internal/durable", "internal/gateway", "internal/group", "internal/host",
		"internal/identity", "internal/lastrun", "internal/local", "internal/marker", "internal/membership",
		"internal/node", "internal/operator", "internal/ownclient", "internal/reconfig", "internal/reply",
		"internal/follower", "internal/quota", "internal/reader",
		"internal/settings", "internal/sign", "internal/topology", "internal/transfer", "internal/troubles",
		"internal/unixsock", "internal/wire", "storage", "storage/file", "threshold", "transport",
		"transport/mesh", "transport/overlay"},
	"internal/ownclient": {"config", "internal/clientwire", "internal/core/effect", "internal/host", "internal/node",
		"internal/reply", "internal/sign", "internal/wire"},
	"internal/group":     {},
	"internal/clock":     {},
	"internal/quiet":     {},
	"internal/troubles":  {},
	"internal/lastrun":   {},
	"internal/logqueue":  {"internal/troubles"},
	"internal/build":     {},
	"internal/hugepages": {},
	"internal/fair":      {"internal/clock"},
	"internal/replay":    {},
	"internal/strangers": {},
	"internal/quota":     {"internal/strangers"},
	"internal/report":    {},
	"internal/relay": {"internal/clock", "internal/fair", "internal/group", "internal/localframe", "internal/replay",
		"internal/topology", "internal/wire"},
	"internal/invariant":       {},
	"app":                      {},
	"internal/wire":            {"internal/group"},
	"internal/trace":           {"internal/wire", "internal/group", "internal/clock"},
	"internal/sign":            {"internal/wire", "internal/group", "config", "threshold", "internal/parts"},
	"internal/parts":           {"internal/wire", "internal/group"},
	"internal/heavy":           {"internal/core/effect", "internal/parts", "internal/wire", "internal/group"},
	"threshold":                {},
	"threshold/bls":            {"threshold"},
	"transport/emulate/wan":    {"internal/wire", "internal/group", "internal/clock", "config", "internal/settings"},
	"storage":                  {},
	"storage/memory":           {"storage"},
	"storage/file":             {"storage"},
	"storage/fault":            {"storage/file"},
	"storage/storagetest":      {"storage"},
	"internal/core/window":     {},
	"internal/core/effect":     {"internal/wire", "internal/group", "internal/trace"},
	"internal/core/session":    coreRoom,
	"internal/core/preorder":   coreRoom,
	"internal/core/order":      coreRoom,
	"internal/core/recon":      coreRoom,
	"internal/core/checkpoint": coreRoom,
	"internal/core":            append([]string{"internal/core/"}, coreRoom...),
	"internal/rules":           append([]string{"config", "internal/release1", "internal/release2"}, imagesRoom...),
	"internal/release2":        append([]string{"internal/release2/core"}, imagesRoom...),
	"internal/release2/core":   append([]string{"internal/release2/core/"}, coreRoom...),
	"internal/core/section":    {"internal/wire", "internal/group"},
	"internal/release1":        append([]string{"internal/release1/core"}, imagesRoom...),
	"internal/release1/core":   append([]string{"internal/release1/core/"}, coreRoom...),
	"internal/host": {"internal/core", "internal/core/", "internal/record", "internal/rules", "internal/wire",
		"internal/group", "internal/clock", "internal/reconfig", "internal/sign", "config", "storage", "threshold"},
	"internal/reconfig": {"config", "internal/durable", "internal/group", "internal/saved", "internal/wire"},
	"internal/identity": {"config", "internal/identity/tpm"},

	"internal/identity/tpm": {},

	"receipt": {"client", "config", "internal/clientwire", "internal/group", "internal/operator", "internal/reconfig",
		"internal/saved"},

	"internal/operator": {"config", "internal/address", "internal/reconfig", "internal/clientwire", "internal/clock",
		"internal/membership", "internal/quota", "internal/saved"},
	"internal/membership": {"config", "internal/clock", "internal/group", "internal/host", "internal/reconfig"},
	"internal/settings":   {"config", "internal/durable", "internal/saved"},
	"internal/address":    {},
	"internal/durable":    {},
	"internal/topology": {"config", "internal/address", "internal/clock", "internal/durable", "internal/group",
		"internal/reconfig", "internal/saved", "internal/settings"},
	"transport/overlay/daemon": {"config", "internal/durable", "internal/operator", "internal/topology",
		"internal/unixsock", "transport/overlay"},
	"internal/blocks":     {"internal/wire"},
	"internal/snapshot":   {"internal/blocks", "internal/wire", "storage/file"},
	"internal/transfer":   {"internal/blocks", "internal/snapshot", "internal/wire", "internal/group", "internal/clock"},
	"internal/chart":      {},
	"internal/model":      {"internal/group"},
	"internal/variant":    {},
	"internal/rejuvenate": {"config", "internal/group", "internal/marker", "internal/operator"},
	"internal/history":    {"app", "storage", "storage/file"},
	"internal/delivery": {"app", "internal/core/effect", "internal/group", "internal/history", "internal/reply",
		"internal/transfer", "internal/follower"},
	"internal/follower": {"app", "internal/clock", "internal/group", "internal/reconfig", "internal/wire"},
	"internal/reader": {"app", "config", "internal/blocks", "internal/clock", "internal/delivery", "internal/follower",
		"internal/group", "internal/operator", "internal/quota", "internal/reconfig", "internal/snapshot",
		"internal/transfer"},
	"follow": {"app", "client", "config", "internal/delivery", "internal/reader"},
	"internal/backup": {"config", "internal/blocks", "internal/core/effect", "internal/durable", "internal/host",
		"internal/marker", "internal/node", "internal/operator", "internal/reader", "internal/reconfig",
		"internal/saved", "internal/snapshot", "internal/transfer", "internal/wire"},
	"internal/lab": {"config", "internal/bench", "internal/bench/", "internal/group", "transport/emulate/wan"},
	"internal/attack": {"internal/core", "internal/core/", "internal/sign", "internal/wire", "internal/group",
		"internal/clock", "internal/trace"},
	"internal/attack/generate": {"internal/core", "internal/core/", "internal/sign", "internal/wire", "internal/group",
		"internal/clock"},
}

// coreRoom is what a sub-protocol may import: never another sub-protocol.
var coreRoom = []string{
	"internal/core/effect", "internal/core/section", "internal/core/window", "internal/wire", "internal/group",
	"internal/clock", "internal/trace",
	"internal/invariant",
}

// imagesRoom is what whoever makes cores and takes images of them may import.
var imagesRoom = append([]string{"internal/core", "internal/core/", "internal/image"}, coreRoom...)

// trying are the rooms of the commands that try clusters out: only the list of commands knows them.
var trying = []string{"cmd/prime/internal/bench", "cmd/prime/internal/demo", "cmd/prime/internal/lab",
	"cmd/prime/internal/planning", "cmd/prime/internal/simulate", "cmd/prime/internal/variant"}

// attacking are the rooms of the programs that may import the attacks.
var attacking = []string{"cmd/prime/internal/bench", "cmd/internal/inject", "cmd/prime/internal/lab"}

// TestImports: the arrows of the house.
func TestImports(t *testing.T) {
	t.Parallel()
	for _, s := range tree(t) {
		if s.test() {
			continue
		}
		project, others := s.imports()
		if draws := slices.ContainsFunc(others, func(o string) bool { return strings.HasPrefix(o, "gonum.org/") }); draws && s.dir != "internal/chart" {
			t.Errorf("%s draws by itself: package internal/chart does", s.path)
		}
		if serves := slices.ContainsFunc(others, isServer); serves && s.dir != "admin" && !strings.HasPrefix(s.dir, "cmd/") {
			t.Errorf("%s serves HTTP or metrics: package admin does, so that programs without it do not contain them", s.path)
		}
		allowed, restricted := mayImport[s.dir]
		for _, p := range project {
			below := slices.ContainsFunc(allowed, func(a string) bool { return strings.HasSuffix(a, "/") && strings.HasPrefix(p, a) })
			switch {
			case restricted && !below && !slices.Contains(allowed, p):
				t.Errorf("%s imports %s: %s may not", s.path, p, s.dir)
			case p == "internal/attack" && s.dir != "sim" && s.dir != "internal/attack" && !slices.Contains(attacking, s.dir):
				t.Errorf("%s imports the attacks: a program that embeds the library must not contain them", s.path)
			case p == "internal/attack/generate" && s.dir != "sim":
				t.Errorf("%s imports the generated adversary: only the simulator may", s.path)
			case p == "transport/overlay/hostile" && s.dir != "transport/overlay/virtual" && !slices.Contains(attacking, s.dir):
				t.Errorf("%s imports what hostile nodes do: a program that embeds the library must not contain that", s.path)
			case slices.Contains(trying, p) && s.path != "cmd/prime/main.go":
				t.Errorf("%s imports %s: what operators run, and what tries clusters out, do without each other", s.path, p)
			case p == "internal/replica" && s.dir != ".":
				t.Errorf("%s imports what runs a replica: package prime opens one", s.path)
			case p == "admin" && s.dir != "cmd/internal/running" && !strings.HasPrefix(s.dir, "examples/"):
				t.Errorf("%s imports package admin: only programs that want metrics may contain them", s.path)
			case p == "internal/chart" && !strings.HasPrefix(s.dir, "cmd/prime") && s.dir != "test/peers":
				t.Errorf("%s imports the charts: a program that embeds the library must not contain them", s.path)
			case strings.HasPrefix(s.dir, "sim") && p == "internal/node":
				t.Errorf("%s imports node: the simulator drives the core itself", s.path)
			case (strings.HasPrefix(s.dir, "examples/") || strings.HasPrefix(s.dir, "apps/")) && strings.HasPrefix(p, "internal/"):
				t.Errorf("%s imports %s: examples use only what users can", s.path, p)
			}
		}
	}
}

// isServer reports whether a package is a large one that operators' pages are served with.
func isServer(path string) bool {
	return path == "net/http" || strings.HasPrefix(path, "github.com/prometheus/")
}

// TestCoreIsDeterministic: nothing in the core may make two runs of one input differ, or wait for the world.
func TestCoreIsDeterministic(t *testing.T) {
	t.Parallel()
	banned := []string{"sync", "sync/atomic", "os", "net", "log", "log/slog", "math/rand", "crypto/rand", "context", "runtime", "math"}
	clockwork := []string{"Now", "Since", "Until", "After", "AfterFunc", "Sleep", "NewTimer", "NewTicker", "Tick"}
	for _, s := range tree(t) {
		if s.test() || !strings.HasPrefix(s.dir, "internal/core") && s.dir != "internal/host" &&
			s.dir != "internal/membership" {
			continue
		}
		_, others := s.imports()
		for _, o := range others {
			if slices.Contains(banned, o) {
				t.Errorf("%s imports %s", s.path, o)
			}
		}
		maps := mapNames(s.file)
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				t.Errorf("%s:%d: starts a goroutine", s.path, s.line(n.Pos()))
			case *ast.ChanType:
				t.Errorf("%s:%d: has a channel", s.path, s.line(n.Pos()))
			case *ast.SelectorExpr:
				if x, ok := n.X.(*ast.Ident); ok && x.Name == "time" && slices.Contains(clockwork, n.Sel.Name) {
					t.Errorf("%s:%d: reads a clock: time.%s", s.path, s.line(n.Pos()), n.Sel.Name)
				}
			case *ast.Ident:
				if n.Name == "float64" || n.Name == "float32" {
					t.Errorf("%s:%d: computes with %s", s.path, s.line(n.Pos()), n.Name)
				}
			case *ast.RangeStmt:
				if name := lastName(n.X); maps[name] {
					t.Errorf("%s:%d: ranges over the map %s, whose order is random", s.path, s.line(n.Pos()), name)
				}
			}
			return true
		})
		for _, d := range s.file.Decls {
			g, ok := d.(*ast.GenDecl)
			if !ok || g.Tok != token.VAR {
				continue
			}
			for _, spec := range g.Specs {
				if name := spec.(*ast.ValueSpec).Names[0].Name; name != "_" && name != "Tick" {
					t.Errorf("%s:%d: package variable %s: many replicas share a process", s.path, s.line(g.Pos()), name)
				}
			}
		}
	}
}

// mapNames are the fields and variables of a file that are declared as maps.
func mapNames(f *ast.File) map[string]bool {
	names := map[string]bool{}
	ast.Inspect(f, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Field:
			if _, ok := n.Type.(*ast.MapType); ok {
				for _, name := range n.Names {
					names[name.Name] = true
				}
			}
		case *ast.ValueSpec:
			if _, ok := n.Type.(*ast.MapType); ok {
				for _, name := range n.Names {
					names[name.Name] = true
				}
			}
		}
		return true
	})
	return names
}

func lastName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

// TestPackages: every package says what it is for, and none is a drawer.
func TestPackages(t *testing.T) {
	t.Parallel()
	described := map[string]bool{}
	for _, s := range tree(t) {
		if slices.Contains([]string{"util", "utils", "common", "helpers", "misc"}, s.file.Name.Name) {
			t.Errorf("%s: package %s says nothing of what is in it", s.path, s.file.Name.Name)
		}
		if !s.test() {
			described[s.dir] = described[s.dir] || s.file.Doc != nil
		}
	}
	for dir, ok := range described {
		if !ok {
			t.Errorf("%s has no package comment", dir)
		}
	}
}

// TestWords: what must not be in the project. The patterns are in pieces so that this file passes.
func TestWords(t *testing.T) {
	t.Parallel()
	sleep := regexp.MustCompile(`time\.` + `Sleep\(`)
	later := regexp.MustCompile(`\b(TO` + `DO|FIX` + `ME|X` + `XX)\b`)
	places := regexp.MustCompile(`(^|[\s"'(=])/(wo` + `rk|ro` + `ot|ho` + `me)/[a-z]`)
	for path, text := range files(t, ".go", ".md", ".txt", ".toml", ".py", ".yml", "Makefile", ".ci/run") {
		for number, line := range bytes.Split(text, []byte("\n")) {
			switch {
			case strings.HasSuffix(path, "_test.go") && sleep.Match(line):
				t.Errorf("%s:%d: sleeps: a test waits on a condition", path, number+1)
			case later.Match(line):
				t.Errorf("%s:%d: leaves work for later: use an issue", path, number+1)
			case places.Match(line):
				t.Errorf("%s:%d: names a place of one machine", path, number+1)
			}
		}
	}
}
