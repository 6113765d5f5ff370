package main

import (
	"debug/buildinfo"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// tool skips the test if a program is missing. Under -short, only make packages uses other programs.
func tool(t *testing.T, names ...string) {
	t.Helper()
	if testing.Short() && os.Getenv("PRIME_DIST") == "" {
		t.Skip("long test: make packages runs it")
	}
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			t.Skip(name + " is not installed")
		}
	}
}

func must(t *testing.T, args ...string) string {
	t.Helper()
	text, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, text)
	}
	return string(text)
}

// TestRPM: the package for Red Hat's systems has the same as Debian's, as rpm reads it.
func TestRPM(t *testing.T) {
	path := made(t, "prime-[0-9]*.x86_64.rpm")
	tool(t, "rpm", "rpm2cpio", "cpio")
	must(t, "rpm", "--checksig", "--nosignature", path)
	listed := strings.Fields(must(t, "rpm", "-qlp", path))
	for _, want := range []string{"/usr/bin/prime", "/usr/lib/systemd/system/prime@.service",
		"/usr/share/man/man1/prime-run.1", "/usr/share/zsh/site-functions/_prime", "/usr/share/doc/prime/LICENSE",
		"/usr/share/doc/prime/LICENSES.libraries", "/usr/share/doc/prime/docs/pictures/replica.svg",
		"/usr/bin/prime-etcd", "/usr/lib/systemd/system/prime-etcd-replica@.service",
		"/usr/lib/systemd/system/prime-etcd-frontend@.service", "/usr/share/man/man1/prime-etcd-serve.1",
		"/usr/share/zsh/site-functions/_prime-etcd"} {
		if !slices.Contains(listed, want) {
			t.Errorf("the package lacks %s", want)
		}
	}
	if slices.ContainsFunc(listed, func(f string) bool { return strings.HasPrefix(f, "/var/") }) {
		t.Error("the package owns something below /var, and removing it would remove that")
	}
	dir := t.TempDir()
	must(t, "sh", "-c", `cd "$1" && rpm2cpio "$2" | cpio -idm --quiet`, "sh", dir, path)
	if runtime.GOARCH == "amd64" {
		sayVersion(t, exec.Command(filepath.Join(dir, "usr/bin/prime"), "version", "--json"), path)
		sayVersion(t, exec.Command(filepath.Join(dir, "usr/bin/prime-etcd"), "version", "--json"), path)
	}
}

// sayVersion checks that a program says the version that its package's name has.
func sayVersion(t *testing.T, c *exec.Cmd, path string) {
	t.Helper()
	text, err := c.Output()
	var said struct{ Version string }
	if err := json.Unmarshal(text, &said); err != nil {
		t.Error(err)
	}
	if err != nil || !strings.Contains(filepath.Base(path), "-"+said.Version+"-") {
		t.Errorf("%s has version %q, %v", path, said.Version, err)
	}
}

// TestMinimalArchive: only the archive that is named minimal has the minimal build.
func TestMinimalArchive(t *testing.T) {
	for pattern, want := range map[string]bool{"prime-minimal-*": true, "prime-[0-9]*": false} {
		path, dir := made(t, pattern+"-linux-amd64.tar.gz"), t.TempDir()
		must(t, "tar", "-xzf", path, "-C", dir, "--strip-components=1")
		for _, program := range programNames {
			info, err := buildinfo.ReadFile(filepath.Join(dir, program))
			if err != nil {
				t.Fatal(err)
			}
			if slices.Contains(info.Settings, debug.BuildSetting{Key: "-tags", Value: "prime_minimal"}) != want {
				t.Errorf("%s in %s was built with %v", program, path, info.Settings)
			}
		}
	}
}

// TestImages: the tools of containers take the images, and the program in them runs as nobody that the machine knows.
func TestImages(t *testing.T) {
	for _, system := range systemsWith(t, "prime") {
		arch, linux := strings.CutPrefix(system, "linux-")
		if !linux {
			continue
		}
		path := made(t, "prime-[0-9]*-image-"+arch+".tar")
		tool(t, "skopeo", "umoci")
		for _, format := range []string{"oci-archive:", "docker-archive:"} {
			var image struct{ Architecture, Os string }
			if err := json.Unmarshal([]byte(must(t, "skopeo", "inspect", format+path)), &image); err != nil ||
				image.Architecture != arch || image.Os != "linux" {
				t.Errorf("%s%s is %+v, %v", format, path, image, err)
			}
		}
		dir := t.TempDir()
		must(t, "skopeo", "copy", "-q", "oci-archive:"+path, "oci:"+dir+"/image:x")
		rootless := []string{"--rootless"}
		if os.Getuid() == 0 {
			rootless = nil
		}
		must(t, slices.Concat([]string{"umoci", "unpack", "--image", dir + "/image:x"}, rootless, []string{dir + "/made"})...)
		text, err := os.ReadFile(dir + "/made/config.json")
		if err != nil {
			t.Fatal(err)
		}
		var config struct {
			Process struct {
				User struct{ UID, GID uint32 }
				Args []string
			}
		}
		if err := json.Unmarshal(text, &config); err != nil {
			t.Fatal(err)
		}
		p := config.Process
		if p.User.UID == 0 || strings.Join(p.Args, " ") != "/usr/bin/prime run --dir /var/lib/prime" {
			t.Errorf("the container runs %+v", p)
		}
		if arch != runtime.GOARCH || os.Getuid() != 0 {
			continue
		}
		inside := func(args ...string) *exec.Cmd {
			c := exec.CommandContext(t.Context(), p.Args[0], args...)
			c.Dir, c.Env = "/", []string{"PATH=/usr/bin"}
			c.SysProcAttr = &syscall.SysProcAttr{Chroot: dir + "/made/rootfs",
				Credential: &syscall.Credential{Uid: p.User.UID, Gid: p.User.GID}}
			return c
		}
		sayVersion(t, inside("version", "--json"), path)
		for _, writable := range []string{"/var/lib/prime", "/tmp"} {
			if text, err := inside("init", "--f", "0", "--dir", writable+"/c").CombinedOutput(); err != nil {
				t.Errorf("the container's user cannot write to %s: %v\n%s", writable, err, text)
			}
		}
	}
}

// TestUnit: the service sees little of its machine, as systemd itself judges.
func TestUnit(t *testing.T) {
	tool(t, "systemd-analyze")
	for _, unit := range append([]string{classicUnit}, units...) {
		text := must(t, "systemd-analyze", "security", "--offline=yes", "--no-pager", "files/"+unit)
		level := regexp.MustCompile(`Overall exposure level for \S+ (\d+\.\d+)`).FindStringSubmatch(text)
		if level == nil {
			t.Fatalf("systemd-analyze says\n%s", text)
		}
		if exposure, err := strconv.ParseFloat(level[1], 64); err != nil || exposure >= 3 {
			t.Errorf("%s is exposed: %s, and it has to be below 3\n%s", unit, level[1], text)
		}
	}
}

// Go resolves the zone of an IPv6 address through netlink.
func TestUnitsAllowNetlink(t *testing.T) {
	for _, unit := range append([]string{classicUnit}, units...) {
		if !regexp.MustCompile(`(?m)^RestrictAddressFamilies=.* AF_NETLINK`).MatchString(read(t, "files/"+unit)) {
			t.Errorf("%s does not allow AF_NETLINK", unit)
		}
	}
}

// TestSameBytes: another clone in another folder, with a tag, gives the same files.
func TestSameBytes(t *testing.T) {
	sums := made(t, "SHA256SUMS")
	if changes := must(t, "git", "status", "--porcelain"); changes != "" {
		t.Skipf("the clone has changes, which another does not have:\n%s", changes)
	}
	other := filepath.Join(t.TempDir(), "clone")
	must(t, "git", "clone", "-q", "../..", other)
	must(t, "git", "-C", other, "-c", "user.name=test", "-c", "user.email=test@example.org",
		"tag", "-a", "-m", "a tag", "v1.2.3")
	systems := systemsWith(t, "prime")
	if testing.Short() {
		systems = []string{"linux-amd64"}
	}
	must(t, "make", "-C", other, "dist", "SYSTEMS="+strings.Join(systems, " "),
		"ETCD_SYSTEMS="+strings.Join(systemsWith(t, "prime-etcd"), " "))
	first, err := os.ReadFile(sums)
	if err != nil {
		t.Fatal(err)
	}
	second, err := os.ReadFile(filepath.Join(other, "dist", "SHA256SUMS"))
	want, got := slices.Collect(strings.Lines(string(first))), slices.Collect(strings.Lines(string(second)))
	if testing.Short() {
		want = slices.DeleteFunc(want, func(line string) bool { return !slices.Contains(got, line) })
	}
	if err != nil || len(got) == 0 || !slices.Equal(got, want) {
		t.Errorf("the same revision gave\n%s\nand\n%s%v", first, second, err)
	}
}
