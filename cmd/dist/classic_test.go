package main

import (
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// TestClassic checks that the archive and both packages have the C implementation's commands, outside the PATH.
func TestClassic(t *testing.T) {
	for _, c := range []struct{ pattern, tools, unpack, dir string }{
		{"prime-[0-9]*-linux-amd64.tar.gz", "tar", `tar -xzf "$2" --strip-components=1`, "/classic"},
		{"prime_*_amd64.deb", "dpkg-deb", `dpkg-deb --extract "$2" .`, libraryDir + "/classic"},
		{"prime-[0-9]*.x86_64.rpm", "rpm2cpio cpio", `rpm2cpio "$2" | cpio -idm --quiet`, libraryDir + "/classic"},
	} {
		t.Run(filepath.Ext(c.pattern)[1:], func(t *testing.T) {
			path, root := made(t, c.pattern), t.TempDir()
			tool(t, strings.Fields(c.tools)...)
			must(t, "sh", "-c", `cd "$1" && `+c.unpack, "sh", root, path)
			if text := read(t, root+c.dir+"/address.config"); !strings.HasPrefix(text, "1 127.0.0.1\n") {
				t.Errorf("address.config is\n%s", text)
			}
			if c.tools != "tar" &&
				!strings.Contains(read(t, root+"/usr/lib/systemd/system/"+classicUnit), "\nExecStart="+c.dir+"/prime ") {
				t.Errorf("%s does not start the packaged program", classicUnit)
			}
			if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" {
				return
			}
			for _, name := range []string{"gen_keys", "prime", "client"} {
				if text := must(t, root+c.dir+"/"+name, "--help"); !strings.Contains(text, "  ./"+name+" -") {
					t.Errorf("the help of %s is\n%s", name, text)
				}
			}
		})
	}
}
