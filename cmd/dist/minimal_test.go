package main

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestVariants checks that the packages and the image of each build have that build at the paths that the units use,
// and that no package manager can take one build for an upgrade of the other.
func TestVariants(t *testing.T) {
	for name, other := range map[string]string{"prime": "prime-minimal", "prime-minimal": "prime"} {
		check := func(t *testing.T, path, unpack string, units []string) {
			t.Helper()
			root := t.TempDir()
			must(t, "sh", "-c", `cd "$1" && `+unpack, "sh", root, path)
			for _, program := range programNames {
				built := made(t, "programs/linux-amd64/"+program+strings.TrimPrefix(name, "prime"))
				must(t, "cmp", built, filepath.Join(root, "usr/bin", program))
			}
			for _, unit := range units {
				must(t, "cmp", "files/"+unit, filepath.Join(root, "usr/lib/systemd/system", unit))
			}
		}
		t.Run(name+"/deb", func(t *testing.T) {
			path := made(t, name+"_*_amd64.deb")
			tool(t, "dpkg-deb")
			check(t, path, `dpkg-deb --extract "$2" . && test -s usr/share/doc/`+name+"/copyright", units)
			got := must(t, "dpkg-deb", "--show", "--showformat=${Package};${Conflicts};${Replaces}${Provides}", path)
			if got != name+";"+other+";" {
				t.Errorf("name, conflicts, and replaced or provided packages: %s", got)
			}
		})
		t.Run(name+"/rpm", func(t *testing.T) {
			path := made(t, name+"-[0-9]*.x86_64.rpm")
			tool(t, "rpm", "rpm2cpio", "cpio")
			check(t, path, `rpm2cpio "$2" | cpio -idm --quiet`, units)
			got := must(t, "rpm", "-qp", "--qf", "<%{NAME};[%{CONFLICTS}];[%{OBSOLETES}];[ %{PROVIDES} ]>", path)
			if !strings.Contains(got, "<"+name+";"+other+";; "+name+" ") || strings.Contains(got, " "+other+" ") {
				t.Errorf("name, conflicts, obsoleted and provided packages: %s", got)
			}
		})
		t.Run(name+"/image", func(t *testing.T) {
			check(t, made(t, name+"-[0-9]*-image-amd64.tar"), `tar -xf "$2" && grep -qF '["`+name+`:' manifest.json &&
				tar -xzf "$(sed 's/.*"Layers":\["\([^"]*\).*/\1/' manifest.json)"`, nil)
		})
	}
}
