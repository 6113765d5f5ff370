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
	".": {"app", "config", "internal/sys/build", "internal/apply/delivery", "internal/sys/dirlock", "internal/server/node", "internal/server/ownclient",
		"internal/server/replica", "internal/sys/health", "storage/file", "threshold", "transport"},
	"internal/server/replica": {"app", "config", "internal/sys/address", "internal/rpc/clientwire", "internal/proto/clock",
		"internal/apply/delivery", "internal/sys/fsutil", "internal/rpc/gateway", "internal/proto/group", "internal/engine/host",
		"internal/crypto/identity", "internal/sys/lastrun", "internal/rpc/control", "internal/sys/dirlock", "internal/engine/membership",
		"internal/server/node", "internal/rpc/operator", "internal/server/ownclient", "internal/conf/reconfig", "internal/apply/reply",
		"internal/apply/follower", "internal/sys/quota", "internal/rpc/reader",
		"internal/conf/tomlfile", "internal/crypto/sign", "internal/net/topology", "internal/state/transfer", "internal/sys/health",
		"internal/sys/unixsock", "internal/proto/wire", "storage", "storage/file", "threshold", "transport",
		"transport/mesh", "transport/overlay"},
	"internal/server/ownclient": {"config", "internal/rpc/clientwire", "internal/core/effect", "internal/engine/host", "internal/server/node",
		"internal/apply/reply", "internal/crypto/sign", "internal/proto/wire"},
	"internal/proto/group":    {},
	"internal/proto/clock":    {},
	"internal/sys/throttle":   {},
	"internal/sys/health":     {},
	"internal/sys/lastrun":    {},
	"internal/sys/logqueue":   {"internal/sys/health"},
	"internal/sys/build":      {},
	"internal/sys/hugepages":  {},
	"internal/net/fairqueue":  {"internal/proto/clock"},
	"internal/net/antireplay": {},
	"internal/sys/preauth":    {},
	"internal/sys/quota":      {"internal/sys/preauth"},
	"internal/ops/bundle":     {},
	"internal/net/relay": {"internal/proto/clock", "internal/net/fairqueue", "internal/proto/group", "internal/proto/frame", "internal/net/antireplay",
		"internal/net/topology", "internal/proto/wire"},
	"internal/proto/invariant":      {},
	"app":                           {},
	"internal/proto/wire":           {"internal/proto/group"},
	"internal/proto/trace":          {"internal/proto/wire", "internal/proto/group", "internal/proto/clock"},
	"internal/crypto/sign":          {"internal/proto/wire", "internal/proto/group", "config", "threshold", "internal/crypto/erasure"},
	"internal/crypto/erasure":       {"internal/proto/wire", "internal/proto/group"},
	"internal/engine/jobs":          {"internal/core/effect", "internal/crypto/erasure", "internal/proto/wire", "internal/proto/group"},
	"threshold":                     {},
	"threshold/bls":                 {"threshold"},
	"transport/emulate/wan":         {"internal/proto/wire", "internal/proto/group", "internal/proto/clock", "config", "internal/conf/tomlfile"},
	"storage":                       {},
	"storage/memory":                {"storage"},
	"storage/file":                  {"storage"},
	"storage/fault":                 {"storage/file"},
	"storage/storagetest":           {"storage"},
	"internal/core/window":          {},
	"internal/core/effect":          {"internal/proto/wire", "internal/proto/group", "internal/proto/trace"},
	"internal/core/session":         coreRoom,
	"internal/core/preorder":        coreRoom,
	"internal/core/order":           coreRoom,
	"internal/core/recon":           coreRoom,
	"internal/core/checkpoint":      coreRoom,
	"internal/core":                 append([]string{"internal/core/"}, coreRoom...),
	"internal/engine/rules":         append([]string{"config", "internal/compat/release1", "internal/compat/release2"}, imagesRoom...),
	"internal/compat/release2":      append([]string{"internal/compat/release2/core"}, imagesRoom...),
	"internal/compat/release2/core": append([]string{"internal/compat/release2/core/"}, coreRoom...),
	"internal/core/section":         {"internal/proto/wire", "internal/proto/group"},
	"internal/compat/release1":      append([]string{"internal/compat/release1/core"}, imagesRoom...),
	"internal/compat/release1/core": append([]string{"internal/compat/release1/core/"}, coreRoom...),
	"internal/engine/host": {"internal/core", "internal/core/", "internal/engine/wal", "internal/engine/rules", "internal/proto/wire",
		"internal/proto/group", "internal/proto/clock", "internal/conf/reconfig", "internal/crypto/sign", "config", "storage", "threshold"},
	"internal/conf/reconfig":   {"config", "internal/sys/fsutil", "internal/proto/group", "internal/sys/textfile", "internal/proto/wire"},
	"internal/crypto/identity": {"config", "internal/crypto/identity/tpm"},

	"internal/crypto/identity/tpm": {},

	"receipt": {"client", "config", "internal/rpc/clientwire", "internal/proto/group", "internal/rpc/operator", "internal/conf/reconfig",
		"internal/sys/textfile"},

	"internal/rpc/operator": {"config", "internal/sys/address", "internal/conf/reconfig", "internal/rpc/clientwire", "internal/proto/clock",
		"internal/engine/membership", "internal/sys/quota", "internal/sys/textfile"},
	"internal/engine/membership": {"config", "internal/proto/clock", "internal/proto/group", "internal/engine/host", "internal/conf/reconfig"},
	"internal/conf/tomlfile":     {"config", "internal/sys/fsutil", "internal/sys/textfile"},
	"internal/sys/address":       {},
	"internal/sys/fsutil":        {},
	"internal/net/topology": {"config", "internal/sys/address", "internal/proto/clock", "internal/sys/fsutil", "internal/proto/group",
		"internal/conf/reconfig", "internal/sys/textfile", "internal/conf/tomlfile"},
	"transport/overlay/daemon": {"config", "internal/sys/fsutil", "internal/rpc/operator", "internal/net/topology",
		"internal/sys/unixsock", "transport/overlay"},
	"internal/state/merkle":   {"internal/proto/wire"},
	"internal/state/snapshot": {"internal/state/merkle", "internal/proto/wire", "storage/file"},
	"internal/state/transfer": {"internal/state/merkle", "internal/state/snapshot", "internal/proto/wire", "internal/proto/group", "internal/proto/clock"},
	"internal/lab/chart":      {},
	"internal/ops/planner":    {"internal/proto/group"},
	"internal/ops/variant":    {},
	"internal/ops/rejuvenate": {"config", "internal/proto/group", "internal/sys/dirlock", "internal/rpc/operator"},
	"internal/apply/history":  {"app", "storage", "storage/file"},
	"internal/apply/delivery": {"app", "internal/core/effect", "internal/proto/group", "internal/apply/history", "internal/apply/reply",
		"internal/state/transfer", "internal/apply/follower"},
	"internal/apply/follower": {"app", "internal/proto/clock", "internal/proto/group", "internal/conf/reconfig", "internal/proto/wire"},
	"internal/rpc/reader": {"app", "config", "internal/state/merkle", "internal/proto/clock", "internal/apply/delivery", "internal/apply/follower",
		"internal/proto/group", "internal/rpc/operator", "internal/sys/quota", "internal/conf/reconfig", "internal/state/snapshot",
		"internal/state/transfer"},
	"follow": {"app", "client", "config", "internal/apply/delivery", "internal/rpc/reader"},
	"internal/ops/backup": {"config", "internal/state/merkle", "internal/core/effect", "internal/sys/fsutil", "internal/engine/host",
		"internal/sys/dirlock", "internal/server/node", "internal/rpc/operator", "internal/rpc/reader", "internal/conf/reconfig",
		"internal/sys/textfile", "internal/state/snapshot", "internal/state/transfer", "internal/proto/wire"},
	"internal/lab/scenario": {"config", "internal/lab/bench", "internal/lab/bench/", "internal/proto/group", "transport/emulate/wan"},
	"internal/sim/attack": {"internal/core", "internal/core/", "internal/crypto/sign", "internal/proto/wire", "internal/proto/group",
		"internal/proto/clock", "internal/proto/trace"},
	"internal/sim/attack/generate": {"internal/core", "internal/core/", "internal/crypto/sign", "internal/proto/wire", "internal/proto/group",
		"internal/proto/clock"},
}

// coreRoom is what a sub-protocol may import: never another sub-protocol.
var coreRoom = []string{
	"internal/core/effect", "internal/core/section", "internal/core/window", "internal/proto/wire", "internal/proto/group",
	"internal/proto/clock", "internal/proto/trace",
	"internal/proto/invariant",
}

// imagesRoom is what whoever makes cores and takes images of them may import.
var imagesRoom = append([]string{"internal/core", "internal/core/", "internal/compat/image"}, coreRoom...)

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
		if draws := slices.ContainsFunc(others, func(o string) bool { return strings.HasPrefix(o, "gonum.org/") }); draws && s.dir != "internal/lab/chart" {
			t.Errorf("%s draws by itself: package internal/lab/chart does", s.path)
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
			case p == "internal/sim/attack" && !strings.HasPrefix(s.dir, "internal/sim") && !slices.Contains(attacking, s.dir):
				t.Errorf("%s imports the attacks: a program that embeds the library must not contain them", s.path)
			case p == "internal/sim/attack/generate" && s.dir != "internal/sim/world":
				t.Errorf("%s imports the generated adversary: only the simulator may", s.path)
			case p == "transport/overlay/hostile" && s.dir != "transport/overlay/virtual" && !slices.Contains(attacking, s.dir):
				t.Errorf("%s imports what hostile nodes do: a program that embeds the library must not contain that", s.path)
			case slices.Contains(trying, p) && s.path != "cmd/prime/main.go":
				t.Errorf("%s imports %s: what operators run, and what tries clusters out, do without each other", s.path, p)
			case p == "internal/server/replica" && s.dir != ".":
				t.Errorf("%s imports what runs a replica: package prime opens one", s.path)
			case p == "admin" && s.dir != "cmd/internal/running" && !strings.HasPrefix(s.dir, "examples/"):
				t.Errorf("%s imports package admin: only programs that want metrics may contain them", s.path)
			case p == "internal/lab/chart" && !strings.HasPrefix(s.dir, "cmd/prime") && s.dir != "test/peers":
				t.Errorf("%s imports the charts: a program that embeds the library must not contain them", s.path)
			case (s.dir == "sim" || strings.HasPrefix(s.dir, "internal/sim")) && p == "internal/server/node":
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
		if s.test() || !strings.HasPrefix(s.dir, "internal/core") && s.dir != "internal/engine/host" &&
			s.dir != "internal/engine/membership" {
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
