package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// unlimited matches the functions and types that read a whole file, stream or line into memory.
var unlimited = regexp.MustCompile(`^(` + strings.Join([]string{
	`(os|io/fs|io/ioutil)\.ReadFile`, `(io|io/ioutil)\.ReadAll`, `crypto/tls\.LoadX509KeyPair`,
	`github.com/BurntSushi/toml\.(DecodeFile|DecodeFS|DecodeReader|NewDecoder)`,
	`github.com/alecthomas/kong\.(\w*FileContentFlag|Configuration|ConfigFlag)`,
	`[\w./-]*\.(ReadString|ReadBytes|ReadFrom|GetPIN)`, // methods
}, "|") + `)$`)

// unlimitedReads returns the uses of unlimited in a file. io.ReadAll is allowed on a reader that is visibly limited.
func unlimitedReads(file *ast.File) (names []string) {
	qualified := qualifier(file)
	var limited ast.Node
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CallExpr:
			if qualified(n.Fun) != "io.ReadAll" || len(n.Args) != 1 {
				break
			}
			if from, ok := n.Args[0].(*ast.CallExpr); ok &&
				slices.Contains([]string{"io.LimitReader", "net/http.MaxBytesReader"}, qualified(from.Fun)) {
				limited = n.Fun
			}
		case *ast.SelectorExpr:
			name := qualified(n)
			if name == "" {
				name = "." + n.Sel.Name
			}
			if n != limited && unlimited.MatchString(name) {
				names = append(names, name)
			}
		case *ast.Field:
			if n.Tag != nil && strings.Contains(n.Tag.Value, `type:"filecontent"`) {
				names = append(names, "filecontent")
			}
		}
		return true
	})
	return names
}

// TestWholeReadsAreLimited checks that commands and libraries read whole files only with vfs.ReadAll.
func TestWholeReadsAreLimited(t *testing.T) {
	t.Parallel()
	tools := append([]string{"test", "cmd/dist", "cmd/prime-etcd/test"}, examples...) // none of this is installed
	// These read no file.
	streams := []string{
		"cmd/prime/internal/proxy/request.go: io.ReadAll",          // a request's body, which chargedReader limits
		"cmd/prime-etcd/internal/segments/snapshot.go: io.ReadAll", // the end of a state that f+1 replicas attest to
		"internal/sim/driver/apps.go: io.ReadAll",                  // a simulated snapshot
	}
	for _, s := range tree(t) {
		if s.test() || within(s.dir, tools...) || s.path == "internal/sys/vfs/read.go" {
			continue
		}
		for _, name := range unlimitedReads(s.file) {
			if i := slices.Index(streams, s.path+": "+name); i >= 0 {
				streams = slices.Delete(streams, i, i+1)
			} else {
				t.Errorf("%s uses %s: use vfs.ReadAll, and state the limit in docs/reference/files.md",
					s.path, name)
			}
		}
	}
	planted, err := parser.ParseFile(token.NewFileSet(), "", `package p; import (system "os"; "io"; "crypto/tls")
		var a, b, c = system.ReadFile, io.ReadAll(io.LimitReader(r, 1)), io.ReadAll(r)
		var d, e = tls.LoadX509KeyPair, lines().ReadString('\n')`, 0)
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"os.ReadFile", "io.ReadAll", "crypto/tls.LoadX509KeyPair", ".ReadString"}
	if got := unlimitedReads(planted); !slices.Equal(got, want) {
		t.Errorf("found %v in the planted file, want %v", got, want)
	}
}
