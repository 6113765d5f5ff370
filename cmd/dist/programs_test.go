package main

import (
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestDebianContents checks that the package has each program's files, in the form that Debian requires.
func TestDebianContents(t *testing.T) {
	deb, dir := made(t, "prime_*_amd64.deb"), t.TempDir()
	tool(t, "dpkg-deb", "man")
	must(t, "dpkg-deb", "--extract", deb, dir)
	docs := dir + documents
	version := strings.TrimSpace(must(t, "dpkg-deb", "--field", deb, "Version"))
	if text := must(t, "gzip", "-dc", docs+"/changelog.Debian.gz"); !strings.HasPrefix(text, "prime ("+version+") ") {
		t.Errorf("the changelog of version %s is\n%s", version, text)
	}
	if plain, _ := filepath.Glob(dir + manualPages + "man1/*.1"); len(plain) > 0 {
		t.Errorf("these manual pages are not compressed: %q", plain)
	}
	for page, want := range map[string]string{"prime-run": "--dir", "prime-etcd": "serve",
		"prime-etcd-serve": "--cert-file", "prime-etcd-replica": "--dir"} {
		text := must(t, "env", "LC_ALL=C.UTF-8", "man", "--warnings", "-M", dir+manualPages, page)
		if !strings.Contains(text, want) || regexp.MustCompile(`(?m)^troff:`).MatchString(text) {
			t.Errorf("man %s lacks %s, or has warnings:\n%s", page, want, text)
		}
	}
	notices := read(t, filepath.Join(docs, licences))
	for _, program := range programNames {
		info, err := buildinfo.ReadFile(dir + "/usr/bin/" + program)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range info.Deps {
			if m.Path != module && !strings.Contains(notices, "======== "+m.Path+" "+m.Version+": ") {
				t.Errorf("%s lacks %s %s, which %s links", licences, m.Path, m.Version, program)
			}
		}
	}
	completes(t, dir+"/usr/share")
}

// completes checks that each shell completes a command of prime-etcd with the script that is installed for it.
func completes(t *testing.T, share string) {
	t.Helper()
	for shell, script := range map[string]string{
		"bash": `source bash-completion/completions/prime-etcd; COMP_WORDS=(prime-etcd rep); COMP_CWORD=1
			_prime-etcd; echo "${COMPREPLY[@]}"`,
		"zsh": `compdef() { :; }; _describe() { print -l -- ${(P)2}; }; source zsh/vendor-completions/_prime-etcd
			words=(prime-etcd rep); CURRENT=2; _prime-etcd`,
		"fish": `source fish/vendor_completions.d/prime-etcd.fish; complete -C 'prime-etcd rep'`,
	} {
		t.Run(shell, func(t *testing.T) {
			tool(t, shell)
			c := exec.CommandContext(t.Context(), shell, "-c", script)
			c.Dir = share
			if text, err := c.CombinedOutput(); err != nil || !regexp.MustCompile(`(?m)^replica\b`).Match(text) {
				t.Errorf("%v\n%s", err, text)
			}
		})
	}
}

// systemsWith lists the systems for which make dist has built a program.
func systemsWith(t *testing.T, program string) []string {
	t.Helper()
	dir := made(t, "programs")
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var systems []string
	for _, e := range entries {
		if _, err := os.Stat(filepath.Join(dir, e.Name(), program)); err == nil {
			systems = append(systems, e.Name())
		}
	}
	if !slices.Contains(systems, "linux-amd64") {
		t.Fatalf("%s was built only for %q", program, systems)
	}
	return systems
}
