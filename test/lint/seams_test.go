package lint

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// systemCalls take a path, or create a socket. Calls on a descriptor that a seam has provided are allowed.
const systemCalls = `(Open|Creat|Mkdir|Mknod|Rmdir|Unlink|Rename|Link|Symlink|Readlink)(at2?)?|Stat(fs|x)?|Lstat|` +
	`F(stat|access|chmod|chown)at|Access|Chmod|Chown|Truncate|Flock|Socket(pair)?`

// bypassing matches the names that reach a file or the network without a seam, with their import paths.
var bypassing = regexp.MustCompile(`^(` + strings.Join([]string{
	`os\.((Open|Create|Read|Write|Mkdir|Remove|Ch)\w*|Stat|Lstat|Lchown|Rename|Link|Symlink|Truncate|SameFile)`,
	`os\.(DirFS|CopyFS|NewFile)`,
	`io/ioutil\.\w+`,
	`path/filepath\.(Walk|WalkDir|Glob|EvalSymlinks)`,
	`net\.((Dial|Listen)(Timeout|Config|Packet|IP|TCP|\w*UDP|Unix\w*)?|(Lookup|Resolve|File)\w+|DefaultResolver)`,
	`crypto/tls\.(Dial\w*|Listen|LoadX509KeyPair)`,
	`net/http\.(Get|Head|Post\w*|Client|DefaultClient|DefaultTransport|Listen\w+)`,
	`github.com/BurntSushi/toml\.DecodeFile`,
	`(syscall|golang.org/x/sys/unix)\.(` + systemCalls + `)`,
}, "|") + `)$`)

// qualifier returns a function that gives the import path and the name of a selector in file, or "" for other nodes.
func qualifier(file *ast.File) func(ast.Node) string {
	imports := map[string]string{}
	for _, i := range file.Imports {
		p := strings.Trim(i.Path.Value, `"`)
		if i.Name != nil {
			imports[i.Name.Name] = p
		} else {
			imports[path.Base(p)] = p
		}
	}
	return func(n ast.Node) string {
		if s, ok := n.(*ast.SelectorExpr); ok {
			if x, ok := s.X.(*ast.Ident); ok {
				return imports[x.Name] + "." + s.Sel.Name
			}
		}
		return ""
	}
}

// bypasses returns the names in a file that bypass a seam. A net.Dialer may only be an argument of vnet.Dial.
func bypasses(file *ast.File) (names []string) {
	qualified := qualifier(file)
	var dialEnd token.Pos
	ast.Inspect(file, func(n ast.Node) bool {
		if call, ok := n.(*ast.CallExpr); ok && qualified(call.Fun) == module+"/internal/sys/vnet.Dial" {
			dialEnd = call.End()
		}
		if name := qualified(n); bypassing.MatchString(name) || name == "net.Dialer" && n.Pos() > dialEnd {
			names = append(names, name)
		}
		return true
	})
	return names
}

// TestSeams checks that the library reaches files only through vfs, and the network only through vnet.
func TestSeams(t *testing.T) {
	t.Parallel()
	exempt := []string{"internal/sys/vfs", "internal/sys/vnet",
		"internal/sys/ports", "internal/crypto/identity/tpm/tpmtest"} // test tools
	// These read statistics from the kernel or reopen standard error, and use no file of a replica.
	statistics := []string{"admin: os.DirFS", "internal/ops/bundle: golang.org/x/sys/unix.Statfs",
		"internal/running: os.DirFS", "internal/running: os.NewFile", "internal/running: golang.org/x/sys/unix.Open"}
	// Programs create files through vfs, too, so that root's files go to the directory's owner. These use only private
	// temporary directories, or an existing socket.
	private := []string{"cmd/dist", "cmd/prime-etcd/test", "cmd/prime-etcd/internal/testcluster",
		"cmd/prime/internal/variant", "cmd/prime-classic/internal/ipc"}
	creating := regexp.MustCompile(`^os\.(Create\w*|WriteFile|OpenFile|Mkdir\w*)$`)
	for _, s := range tree(t) {
		group, _ := groupOf(s.dir)
		program := within(s.dir, "cmd") && !within(s.dir, private...)
		if group == "" && !program || s.test() || within(s.dir, exempt...) {
			continue
		}
		for _, name := range bypasses(s.file) {
			if (group != "" || creating.MatchString(name)) && !slices.Contains(statistics, s.dir+": "+name) {
				t.Errorf("%s uses %s: use internal/sys/vfs or internal/sys/vnet", s.path, name)
			}
		}
	}
	planted, err := parser.ParseFile(token.NewFileSet(), "", `package p; import (system "os"; "net"; "syscall")
		var read, flag, d, l, rm = system.ReadFile, system.O_RDWR, net.Dialer{}, net.Listener(nil), syscall.Rmdir`, 0)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := bypasses(planted), []string{"os.ReadFile", "net.Dialer", "syscall.Rmdir"}; !slices.Equal(got, want) {
		t.Errorf("found %v in the planted file, want %v", got, want)
	}
}
