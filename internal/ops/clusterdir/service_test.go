package clusterdir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
)

func TestInstalledReplicaIsNotStartedAsRoot(t *testing.T) {
	const systemd = "etc/passwd run/systemd/system/x usr/lib/systemd/system/prime@.service"
	owner, other := os.Geteuid(), os.Geteuid()+1
	for _, c := range []struct {
		files, app      string
		user, superuser int
		want            string
	}{
		{"", "", owner, owner, "prime run --dir DIR"},
		{"etc/passwd", "", owner, other, "prime run --dir DIR"},
		{"etc/passwd", "", owner, owner, "chown -R prime:prime DIR && runuser -u prime -- prime run --dir DIR"},
		{systemd, "", owner, owner, "chown -R prime:prime DIR && systemctl enable --now prime@r2"},
		{systemd, "", owner, other, "systemctl enable --now prime@r2"},
		{systemd, "etcd", other, other, "runuser -u prime -- prime-etcd replica --dir DIR"},
		{systemd + " etc/systemd/system/prime-etcd-replica@.service", "etcd", other, other,
			"systemctl enable --now prime-etcd-replica@r2"},
	} {
		m := machine{t.TempDir(), c.user, c.superuser}
		for name := range strings.FieldsSeq(c.files + " var/lib/prime/r2/node.toml") {
			file := filepath.Join(m.root, name)
			err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte("prime:x\n"), 0o600))
			if err != nil {
				t.Fatal(err)
			}
		}
		dir := filepath.Join(m.root, "var/lib/prime/r2")
		got := m.startCommand(dir, config.Node{App: config.App{Kind: c.app}})
		if strings.ReplaceAll(got, dir, "DIR") != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
		if got := m.startCommand("demo/r2", config.Node{}); got != "prime run --dir demo/r2" {
			t.Errorf("a replica that is not installed: %q", got)
		}
	}
}
