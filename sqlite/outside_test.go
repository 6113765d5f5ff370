package sqlite_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestBuildsOutside builds and runs the example in a new module beside the clone, with the commands of the package
// comment and of each page that has them.
//
//make:test-programs
func TestBuildsOutside(t *testing.T) {
	if testing.Short() {
		t.Skip("runs the compiler")
	}
	t.Parallel()
	pages, _ := filepath.Glob("../docs/develop/*.md")
	commands, found := regexp.MustCompile(`(?m)^(?://\t)?(go mod (?:edit|tidy).*)$`), 0
	for _, page := range append(pages, "doc.go") {
		var script string
		for _, match := range commands.FindAllStringSubmatch(read(t, page), -1) {
			script += match[1] + "\n"
		}
		if !strings.Contains(script, "prime/sqlite") {
			continue
		}
		found++
		clone, _ := filepath.Abs("..")
		dir := filepath.Join(t.TempDir(), "service")
		program := strings.NewReplacer("package sqlite_test", "package main", "func Example", "func main").Replace(
			read(t, "example_test.go"))
		for _, err := range []error{os.Symlink(clone, filepath.Join(dir, "../prime")), os.Mkdir(dir, 0o700),
			os.WriteFile(filepath.Join(dir, "main.go"), []byte(program), 0o600)} {
			if err != nil {
				t.Fatal(err)
			}
		}
		shell := exec.Command("sh", "-ec", "go mod init example.com/service\n"+script+"go run .")
		shell.Dir = dir
		if out, err := shell.CombinedOutput(); err != nil || !strings.HasSuffix(string(out), "reserved\ntaken\n1\n") {
			t.Errorf("%s: %v\n%s", page, err, out)
		}
	}
	if found == 0 {
		t.Error("no commands found")
	}
}

func TestLibraryDoesNotNeedSQLite(t *testing.T) {
	t.Parallel()
	if strings.Contains(read(t, "../go.mod"), "modernc.org") {
		t.Error("the main module requires a module of modernc.org")
	}
}

func read(t *testing.T, name string) string {
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
