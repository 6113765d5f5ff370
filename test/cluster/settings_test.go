package cluster

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestOnePingZeroKeepsDeadLeader: r4 is opened with suspect.ping = 0. It warns, and votes against the dead leader like
// the others, under the frozen rules 1 too.
func TestOnePingZeroKeepsDeadLeader(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, rules := range []int{config.ReleaseRules, config.NewestRules} {
		vtime.Run(t, fmt.Sprint("rules ", rules), func(t *testing.T) {
			p := newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) { c.Rules = rules })
			cfg := p.Load(4)
			cfg.Node.Suspect.Ping = 0
			p.all[3].openWith(t, cfg, echo)
			r4 := p.all[3].Replica
			all := []*prime.Replica{p.open(t, 1, echo), p.open(t, 2, echo), p.open(t, 3, echo), r4}
			submitAll(t, all, 1)
			all[0].CloseNow() // the first leader
			submitAll(t, all[1:], 1)
			for i, r := range all[1:] {
				warns := slices.ContainsFunc(r.Status().Troubles, func(t prime.Trouble) bool {
					return t.Name == "settings" && strings.Contains(t.Text, `suspect.ping: "0s" is unsafe`)
				})
				if warns != (r == r4) {
					t.Errorf("r%d: %v", i+2, r.Status().Troubles)
				}
			}
		})
	}
}

// verdicts has, for each option of Open, the words in which its doc comment states its effect on the cluster. They are
// empty if it has none.
var verdicts = map[string]string{
	"WithTransport":        "refuses to vote",
	"WithWrappedTransport": "acts like a faulty network",
	"WithListeners":        "",
	"WithoutClients":       "Clients still need replies",
	"WithControlSocket":    "",
	"WithoutControlSocket": "",
	"WithLogger":           "pauses the replica",
	"WithTroubles":         "",
	"WithConfigCheck":      "refuses to vote",
	"WithTick":             "written to every replica's log",
	"WithThreshold":        "",
	"WithChecks":           "stops the replica",
}

// TestEveryOptionHasAVerdict fails when an option of Open is missing from verdicts, or its comment omits its effect.
func TestEveryOptionHasAVerdict(t *testing.T) {
	files, _ := filepath.Glob(filepath.Join("..", "..", "*.go"))
	options := 0
	for _, name := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok || !f.Name.IsExported() || f.Type.Results.NumFields() != 1 ||
				fmt.Sprint(f.Type.Results.List[0].Type) != "Option" {
				continue
			}
			options++
			verdict, listed := verdicts[f.Name.Name]
			if !listed || !strings.Contains(strings.ReplaceAll(f.Doc.Text(), "\n", " "), verdict) {
				t.Errorf("%s: say in verdicts and in its doc comment whether it can harm a cluster", f.Name)
			}
		}
	}
	if len(verdicts) != options {
		t.Errorf("%d options, and %d verdicts", options, len(verdicts))
	}
}

// TestNilOptions: nil selects the default, in place of an option and as the argument of each.
func TestNilOptions(t *testing.T) { vtime.Test(t, testNilOptions) }

func testNilOptions(t *testing.T) {
	p := newPlan(t, 0, 0, nil)
	r := p.open(t, 1, echo, nil, prime.WithLogger(nil), prime.WithTransport(nil), prime.WithWrappedTransport(nil),
		prime.WithListeners(nil, nil), prime.WithTroubles(nil), prime.WithThreshold(nil))
	submitAll(t, []*prime.Replica{r}, 1)
	if executed := r.Status().Executed; executed == 0 {
		t.Error("nothing was executed")
	}
}
