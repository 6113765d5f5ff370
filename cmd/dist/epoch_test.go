package main

import (
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/goreleaser/nfpm/v2"
)

// TestDebianEpoch: dpkg considers the package newer than that of release 3, which has a higher version number.
func TestDebianEpoch(t *testing.T) {
	deb := made(t, "prime_*_amd64.deb")
	tool(t, "dpkg", "dpkg-deb")
	version := strings.TrimSpace(must(t, "dpkg-deb", "--field", deb, "Version"))
	must(t, "dpkg", "--compare-versions", version, "gt", "2.0.0-1")
}

// TestRPMEpoch: rpm upgrades a package with the name and version of release 3, and refuses the opposite direction.
func TestRPMEpoch(t *testing.T) {
	path := made(t, "prime-[0-9]*.x86_64.rpm")
	tool(t, "rpm")
	dir := t.TempDir()
	old := filepath.Join(dir, "old.rpm")
	packager, err := nfpm.Get("rpm")
	if err != nil {
		t.Fatal(err)
	}
	info := nfpm.WithDefaults(&nfpm.Info{Name: "prime", Arch: "amd64", Version: "2.0.0", Release: "1"})
	if err := create(old, func(w io.Writer) error { return packager.Package(info, w) }); err != nil {
		t.Fatal(err)
	}
	database := filepath.Join(dir, "database")
	upgrade := func(file string) []string {
		return []string{"rpm", "--dbpath", database, "--upgrade", "--justdb", "--nodeps", "--noscripts", "--noplugins",
			"--ignorearch", "--ignoresize", file}
	}
	must(t, upgrade(old)...)
	must(t, upgrade(path)...)
	back := upgrade(old)
	text, err := exec.CommandContext(t.Context(), back[0], back[1:]...).CombinedOutput()
	if err == nil || !strings.Contains(string(text), "newer") {
		t.Errorf("rpm must refuse to go back to 2.0.0, got %v:\n%s", err, text)
	}
}
