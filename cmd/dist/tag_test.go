package main

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const testVersion = "1.999.0"

// releaseClone is a temporary clone of HEAD. Tests create tags only there.
type releaseClone struct {
	t   *testing.T
	dir string
}

func newReleaseClone(t *testing.T) releaseClone {
	t.Helper()
	tool(t, "git", "make")
	c := releaseClone{t, filepath.Join(t.TempDir(), "clone")}
	must(t, "git", "clone", "-q", "--no-tags", "../..", c.dir)
	c.git("config", "user.name", "test")
	c.git("config", "user.email", "test@example.org")
	return c
}

func (c releaseClone) git(args ...string) string {
	c.t.Helper()
	return must(c.t, append([]string{"git", "-C", c.dir}, args...)...)
}

// replace replaces the first match of a pattern in a file.
func (c releaseClone) replace(name, pattern, with string) {
	c.t.Helper()
	path := filepath.Join(c.dir, name)
	text, err := os.ReadFile(path)
	old := regexp.MustCompile(pattern).FindString(string(text))
	if err != nil || old == "" {
		c.t.Fatalf("no %s in %s: %v", pattern, name, err)
	}
	if err := os.WriteFile(path, []byte(strings.Replace(string(text), old, with, 1)), 0o644); err != nil {
		c.t.Fatal(err)
	}
}

// setVersion commits a version and a changelog heading.
func (c releaseClone) setVersion(version, heading string) {
	c.t.Helper()
	c.replace("internal/sys/build/build.go", `const Version = ".*"`, `const Version = "`+version+`"`)
	c.replace("CHANGELOG.md", `\n## .*`, "\n## "+heading)
	c.git("commit", "-q", "-a", "-m", "build: set the version")
}

// refuses checks that tagging fails with a reason, and changes no tag.
func (c releaseClone) refuses(reason string) {
	c.t.Helper()
	before := c.git("for-each-ref", "refs/tags")
	text, err := exec.Command("make", "-C", c.dir, "tags").CombinedOutput()
	if err == nil || !strings.Contains(string(text), reason) || c.git("for-each-ref", "refs/tags") != before {
		c.t.Errorf("want a refusal with %q and unchanged tags, got %v:\n%s", reason, err, text)
	}
}

// user returns a function that runs commands outside any checkout, with an empty module cache. The go command gets
// Prime from the directory proxy, or from the clone if proxy is empty, and all other modules from this machine's module
// cache. It cannot reach the network.
func (c releaseClone) user(proxy string) (run func(args ...string) string, bin string) {
	home := c.t.TempDir()
	bin = filepath.Join(home, "bin")
	cache := strings.TrimSpace(must(c.t, "go", "env", "GOMODCACHE"))
	env := append(os.Environ(), "GOBIN="+bin, "GOMODCACHE="+filepath.Join(home, "modules"), "CGO_ENABLED=0",
		"GOFLAGS=-modcacherw -trimpath", "GOPROXY=file://"+cache+"/cache/download", "GONOPROXY=github.com/primebft",
		"GOSUMDB=off", "GOWORK=off", "GOTOOLCHAIN=local", "GIT_ALLOW_PROTOCOL=file", "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url.file://"+c.dir+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module)
	if proxy != "" {
		env = append(env, "GOPROXY=file://"+proxy+",file://"+cache+"/cache/download", "GONOPROXY=none")
	}
	return func(args ...string) string {
		c.t.Helper()
		command := exec.CommandContext(c.t.Context(), args[0], args[1:]...)
		command.Dir, command.Env = home, env
		text, err := output(command)
		if err != nil {
			c.t.Fatal(err)
		}
		return text
	}, bin
}

// TestTags: `make tags` refuses a source that is no release, and otherwise makes it the latest version of each module.
func TestTags(t *testing.T) {
	c := newReleaseClone(t)
	c.setVersion(testVersion+"-dev", testVersion+"-dev")
	c.refuses("1.MINOR.PATCH")
	c.setVersion("2.0.0", "2.0.0")
	c.refuses("1.MINOR.PATCH")
	c.setVersion(testVersion, testVersion+" (unreleased)")
	c.refuses("CHANGELOG.md")
	c.setVersion(testVersion, testVersion)
	c.replace("LICENSE", "Apache", "changed")
	c.refuses("uncommitted")
	c.git("checkout", "LICENSE")

	head := c.git("rev-parse", "HEAD")
	must(t, "make", "-C", c.dir, "tags")
	c.refuses("exists")
	if c.git("rev-parse", "HEAD") != head || c.git("rev-parse", "v"+testVersion+"^{commit}") != head {
		t.Errorf("HEAD and the tag must stay at %s", head)
	}
	run, _ := c.user("")
	for _, nested := range []string{"", "/cmd/prime-etcd", "/cmd/prime-pkcs11", "/sqlite"} {
		if got := run("go", "list", "-m", "-f", "{{.Version}}", module+nested+"@latest"); got != "v"+testVersion {
			t.Errorf("the latest version of %s is %s", module+nested, got)
		}
	}
	var root struct{ Sum string }
	if err := json.Unmarshal([]byte(run("go", "mod", "download", "-json", module+"@latest")), &root); err != nil {
		t.Fatal(err)
	}
	required := module + " v" + testVersion
	for _, nested := range []string{"cmd/prime-etcd", "cmd/prime-pkcs11", "sqlite"} {
		at := nested + "/v" + testVersion + ":" + nested + "/"
		if text := c.git("show", at+"go.mod"); strings.Contains(text, "replace ") || !strings.Contains(text, required) {
			t.Errorf("%s must require %s, and replace nothing:\n%s", nested, required, text)
		}
		if !strings.Contains(c.git("show", at+"go.sum"), required+" "+root.Sum+"\n") {
			t.Errorf("go.sum of %s lacks %s %s", nested, required, root.Sum)
		}
	}
}

// TestGoInstall: after `make tags`, `go install` builds that release from a local module proxy, and it runs a cluster.
func TestGoInstall(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make packages runs it")
	}
	c := newReleaseClone(t)
	c.setVersion(testVersion, testVersion)
	must(t, "make", "-C", c.dir, "tags")
	c.setVersion("1.1000.0-dev", "1.1000.0-dev") // @latest must prefer the tag to a later commit
	// A module proxy fetches the tags with the go command, and serves the directory that this creates.
	fetch, _ := c.user("")
	fetch("go", "mod", "download", module+"@latest", module+"/cmd/prime-etcd@latest")
	run, bin := c.user(filepath.Join(fetch("go", "env", "GOMODCACHE"), "cache", "download"))
	for program, dir := range map[string]string{"prime": "../..", "prime-etcd": "../prime-etcd"} {
		must(t, "go", "-C", dir, "mod", "download")
		run("go", "install", module+"/cmd/"+program+"@latest")
		got := run(filepath.Join(bin, program), "version")
		t.Log(got)
		if want := program + " " + testVersion + "\nrevision v" + testVersion + "\n"; !strings.HasPrefix(got, want) {
			t.Errorf("want the version\n%sgot\n%s", want, got)
		}
	}
	t.Log(run(filepath.Join(bin, "prime"), "demo", "--duration", "1s", "--rate", "100"))
}
