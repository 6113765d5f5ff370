package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestRootKeepsSecrets runs commands as root in a directory of the replicas' user, as on the installation page.
func TestRootKeepsSecrets(t *testing.T) {
	const serviceUser = 4711
	dir := t.TempDir()
	if os.Geteuid() != 0 || os.Chown(dir, serviceUser, serviceUser) != nil {
		t.Skip("needs root")
	}
	t.Chdir(dir)
	hosts := "1 192.0.2.1\n2 192.0.2.2\n3 192.0.2.3\n4 192.0.2.4\n"
	if err := errors.Join(os.WriteFile("hosts", []byte(hosts), 0o644), os.Mkdir("volume", 0o755),
		os.Chown("volume", serviceUser, serviceUser)); err != nil {
		t.Fatal(err)
	}
	public := []string{"init", "--dir", "public"}
	for _, id := range []string{"1", "2", "3", "4"} {
		must(t, "keygen", "--dir", "r"+id, "--id", id)
		public = append(public, "r"+id+"/r"+id+".public.toml")
	}
	must(t, public...)
	must(t, "join", "--dir", "r1", "--from", "public/join.json")
	must(t, "archive", "--dir", "r1", "r1.tar")
	must(t, "operators", "keygen", "operator.key")
	must(t, "clients", "keygen", "r1/client.key")
	must(t, "init", "--dir", "local")
	must(t, "init", "--dir", "remote", "--hosts", "hosts")
	must(t, "init", "--dir", "volume", "--hosts", "hosts")
	err := filepath.Walk(".", func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		want, name := uint32(serviceUser), info.Name()
		switch {
		case path == "volume/cluster.toml", path == "volume/operators.toml": // public
			return nil
		case name == "operator.key", name == "client.key", name == "hosts", strings.HasSuffix(name, ".tar"),
			strings.HasPrefix(path, "remote"), strings.HasPrefix(path, "volume/"):
			want = 0
		}
		if got := info.Sys().(*syscall.Stat_t).Uid; got != want {
			t.Errorf("%s belongs to user %d, want %d", path, got, want)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
