package lint

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// layers lists the groups of packages from the lowest layer to the highest. A group is a directory with everything
// below it, and the longest match counts. Directories in one string form one group. docs/internals/architecture.md
// describes the groups. Commands, examples, tests, the simulator and the lab have no layer.
var layers = [][]string{
	{"internal/sys/vfs", "internal/sys/stack"},
	{"app", "storage", "threshold"},
	{"internal/sys", "internal/proto"},
	{"api", "config", "transport"},
	{"internal/core", "internal/crypto", "internal/conf", "internal/state"},
	{"internal/compat", "internal/apply", "internal/net"},
	{"internal/engine"},
	{"internal/rpc"},
	{"transport/", "client follow receipt", "app/remote"}, // a final slash leaves out the directory itself
	{"internal/server"},
	{"internal/ops"},
	{". admin manage"},
	{"internal/running"},
	{"service", "sqlite"},
}

var (
	// testTools are the directories of the simulator and the lab.
	testTools = []string{"apptest", "primetest", "sim", "internal/sim", "internal/lab"}
	// examples are the directories of the example programs.
	examples = []string{"examples", "sqlite/examples"}
	// clientPackages are the public packages for programs that run outside a replica.
	clientPackages = []string{"client", "follow", "receipt", "app/remote"}
	// coreShared are the packages of the core that every sub-protocol may import.
	coreShared = []string{"internal/core/effect", "internal/core/section", "internal/core/window"}
)

// within reports whether a package is one of the directories, or below one.
func within(pkg string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool {
		return pkg == dir || strings.HasPrefix(pkg, strings.TrimSuffix(dir, "/")+"/")
	})
}

// groupOf returns the group of a package and its index in layers. The group is empty if the package has no layer.
func groupOf(pkg string) (group string, layer int) {
	if within(pkg, examples...) {
		return "", 0
	}
	longest := 0
	for i, groups := range layers {
		for _, g := range groups {
			for _, dir := range strings.Fields(g) {
				if within(pkg, dir) && len(dir) > longest {
					group, layer, longest = g, i, len(dir)
				}
			}
		}
	}
	return group, layer
}

// importGraph maps each package to the packages of the module that it imports, without tests and whatever the build
// tags. The root package is ".".
type importGraph map[string][]string

func readImports(t *testing.T) importGraph {
	t.Helper()
	g := importGraph{}
	for _, s := range tree(t) {
		if s.test() {
			continue
		}
		project, _ := s.imports()
		for i := range project {
			project[i] = path.Clean(project[i])
		}
		g[s.dir] = slices.Compact(slices.Sorted(slices.Values(append(g[s.dir], project...))))
	}
	return g
}

// reach returns a package and all that it imports directly or indirectly, each with a shortest chain of imports.
func (g importGraph) reach(start string) map[string]string {
	chains := map[string]string{start: start}
	for queue := []string{start}; len(queue) > 0; queue = queue[1:] {
		for _, p := range g[queue[0]] {
			if chains[p] == "" {
				chains[p] = chains[queue[0]] + " -> " + p
				queue = append(queue, p)
			}
		}
	}
	return chains
}

// importRules are the rules of docs/CONTRIBUTING.md, in its order. Each forbids pairs of packages. planted has imports
// that must break the rule.
var importRules = []struct {
	text     string
	indirect bool // the rule also applies to chains of imports
	forbids  func(from, to string) bool
	planted  [][2]string
}{{
	text: "a group imports only lower layers",
	forbids: func(from, to string) bool {
		own, layer := groupOf(from)
		other, otherLayer := groupOf(to)
		return own != "" && other != own && (other == "" || otherLayer >= layer)
	},
	planted: [][2]string{{"internal/state/merkle", "internal/engine/host"}, {"internal/sys/quota", "internal/proto/wire"},
		{"transport", "transport/mesh"}, {"app", "config"}, {"internal/ops/backup", "."}, {"admin", "cmd/internal/inject"}},
}, {
	text: "the core imports only proto, and its sub-protocols do not import each other",
	forbids: func(from, to string) bool {
		own := from == "internal/core" && within(to, "internal/core") || slices.Contains(coreShared, to)
		return within(from, "internal/core") && !own && !within(to, "internal/proto")
	},
	planted: [][2]string{{"internal/core", "config"}, {"internal/core/order", "internal/core/preorder"}},
}, {
	text: "only engine imports compat",
	forbids: func(from, to string) bool {
		return within(to, "internal/compat") && !within(from, "internal/engine", "internal/compat")
	},
	planted: [][2]string{{"internal/server/node", "internal/compat/release1"}},
}, {
	text: "client packages contain no replica", indirect: true,
	forbids: func(from, to string) bool {
		replica := to == "internal/core" || within(to, "internal/engine", "internal/compat", "internal/server")
		return slices.Contains(clientPackages, from) && replica
	},
	planted: [][2]string{{"internal/rpc/operator", "internal/engine/membership"},
		{"internal/rpc/appsocket", "internal/core"}},
}, {
	text: "no layer imports the simulator or the lab, and the simulator does not import server", indirect: true,
	forbids: func(from, to string) bool {
		group, _ := groupOf(from)
		return group != "" && within(to, testTools...) || within(from, "sim", "internal/sim") && within(to, "internal/server")
	},
	planted: [][2]string{{"internal/server/node", "internal/sim/attack"}, {"admin", "internal/lab/chart"},
		{"manage", "primetest"}, {"internal/sim/attack", "internal/server/node"}, {"service", "cmd/internal/inject"}},
}, {
	text: "examples import only public packages", // TestExamplesCanBeCopied checks the Example functions
	forbids: func(from, to string) bool {
		return within(from, examples...) && strings.Contains(to, "internal/")
	},
	planted: [][2]string{{"examples/app-socket", "internal/sys/ports"},
		{"sqlite/examples/ledger", "internal/sys/vfs"}},
}}

// violations returns the chains of imports that break importRules[rule].
func (g importGraph) violations(rule int) (chains []string) {
	r := importRules[rule]
	for from, direct := range g {
		for to, chain := range g.reach(from) {
			if to != from && (r.indirect || slices.Contains(direct, to)) && r.forbids(from, to) {
				chains = append(chains, chain)
			}
		}
	}
	slices.Sort(chains)
	return chains
}

// TestImports checks the import rules, and that each of them detects its planted imports.
func TestImports(t *testing.T) {
	t.Parallel()
	g := readImports(t)
	for i, rule := range importRules {
		t.Run(fmt.Sprint("rule ", i+1), func(t *testing.T) {
			broken := g.violations(i)
			for _, chain := range broken {
				t.Errorf("%s: %s", rule.text, chain)
			}
			for _, edge := range rule.planted {
				with := maps.Clone(g)
				with[edge[0]] = append(slices.Clone(g[edge[0]]), edge[1])
				if len(broken) == 0 && len(with.violations(i)) == 0 {
					t.Errorf("the rule does not detect an import of %s by %s", edge[1], edge[0])
				}
			}
		})
	}
}

// TestGroups checks that every package of the library has a layer, so that none escapes the import rules, and that
// every group in internal/ has a package of its own name, whose comment describes the group.
func TestGroups(t *testing.T) {
	t.Parallel()
	g := readImports(t)
	for pkg := range g {
		if group, _ := groupOf(pkg); group == "" && !within(pkg, testTools...) && !within(pkg, examples...) &&
			!within(pkg, "cmd", "test") {
			t.Errorf("%s has no layer: move it into a group, or add it to layers", pkg)
		}
		if rest, ok := strings.CutPrefix(pkg, "internal/"); ok {
			group, _, _ := strings.Cut(rest, "/")
			if _, described := g["internal/"+group]; !described {
				t.Errorf("internal/%s, the group of %s, has no doc.go", group, pkg)
			}
		}
	}
}

// TestClientsContainNoReplica checks that the packages for programs outside the cluster import no consensus core.
func TestClientsContainNoReplica(t *testing.T) {
	t.Parallel()
	g := readImports(t)
	for _, start := range clientPackages {
		if len(g[start]) == 0 {
			t.Errorf("%s imports nothing: has it moved?", start)
		}
		for p, chain := range g.reach(start) {
			if p == "internal/core" || strings.HasSuffix(p, "/release1") || strings.HasSuffix(p, "/release2") {
				t.Error(chain)
			}
		}
	}
}

// experiments are the packages of the commands that test or measure clusters.
var experiments = []string{"cmd/prime/internal/bench", "cmd/prime/internal/demo", "cmd/prime/internal/lab",
	"cmd/prime/internal/planning", "cmd/prime/internal/simulate", "cmd/prime/internal/variant"}

// attacking are the packages of commands that may inject Byzantine faults.
var attacking = []string{"cmd/prime/internal/bench", "cmd/internal/inject", "cmd/prime/internal/lab", "test/peers"}

// TestOptionalPackages checks that large or dangerous packages are linked only into the programs that need them.
func TestOptionalPackages(t *testing.T) {
	t.Parallel()
	for _, s := range tree(t) {
		if s.test() {
			continue
		}
		project, others := s.imports()
		for _, o := range others {
			switch {
			case strings.HasPrefix(o, "gonum.org/") && s.dir != "internal/lab/chart":
				t.Errorf("%s imports %s: only package chart draws", s.path, o)
			case o == "github.com/alecthomas/kong" && !within(s.dir, "cmd", "test"): // no layer imports these
				t.Errorf("%s imports %s: only commands link the command-line parser", s.path, o)
			case (o == "net/http" || strings.HasPrefix(o, "github.com/prometheus/")) &&
				!within(s.dir, "admin", "cmd", "internal/running"):
				t.Errorf("%s imports %s: only package admin and commands serve HTTP or metrics", s.path, o)
			}
		}
		for _, p := range project {
			if !mayLink(s, p) {
				t.Errorf("%s imports %s, which only the packages that mayLink lists may import", s.path, p)
			}
		}
	}
}

// mayLink reports whether a file may import a package, as far as that package is optional.
func mayLink(s source, p string) bool {
	switch p {
	case "internal/sim/attack":
		return within(s.dir, "internal/sim", "internal/lab/byzantine", "primetest") || slices.Contains(attacking, s.dir)
	case "internal/lab/byzantine":
		return s.dir == "primetest" || slices.Contains(attacking, s.dir)
	case "primetest": // it links package testing and the attacks
		return false
	case "internal/sim/attack/generate":
		return s.dir == "internal/sim/world"
	case "internal/lab/transport/hostile":
		return s.dir == "internal/lab/transport/virtual" || slices.Contains(attacking, s.dir)
	case "internal/server/replica":
		return s.dir == "." || s.dir == "internal/lab/intercept"
	case "admin":
		return s.dir == "internal/running" || within(s.dir, "examples")
	case "internal/lab/chart":
		return strings.HasPrefix(s.dir, "cmd/prime") || s.dir == "test/peers"
	}
	return !slices.Contains(experiments, p) || s.path == "cmd/prime/main.go" ||
		s.path == "cmd/prime/commands_full.go"
}
