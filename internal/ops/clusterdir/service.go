package clusterdir

import (
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/internal/sys/vfs"
)

// machine is a system on which replicas may be installed as in docs/operate/install.md.
type machine struct {
	root            string // of its file system
	user, superuser int    // IDs of the current user, and of root
}

// startCommand starts an installed replica as the user prime, and enables its unit.
func (m machine) startCommand(dir string, node config.Node) string {
	command := foregroundCommand(dir, node)
	path, err := filepath.Abs(dir)
	if err != nil || filepath.Dir(path) != filepath.Join(m.root, "var/lib/prime") ||
		node.App.Kind == config.AppClassic || !m.hasServiceUser() {
		return command
	}
	unit, prepare := "prime@", ""
	if node.App.Kind == config.AppEtcd {
		unit = "prime-etcd-replica@"
	}
	if m.belongsToRoot(filepath.Join(path, config.NodeFile)) {
		prepare = shell.Command("chown", "-R", "prime:prime", path) + " && "
	}
	switch {
	case m.hasUnit(unit + ".service"):
		return prepare + "systemctl enable --now " + shell.Command(unit+filepath.Base(path))
	case m.user == m.superuser:
		return prepare + "runuser -u prime -- " + foregroundCommand(path, node)
	}
	return command
}

func (m machine) hasServiceUser() bool {
	users, err := vfs.ReadFile(filepath.Join(m.root, "etc/passwd"))
	return err == nil && strings.Contains("\n"+string(users), "\nprime:")
}

// hasUnit reports whether systemd is running, and the unit is installed.
func (m machine) hasUnit(name string) bool {
	has := func(base, file string) bool {
		_, err := vfs.Stat(filepath.Join(m.root, base, "systemd/system", file))
		return err == nil
	}
	return has("run", "") && slices.ContainsFunc([]string{"etc", "usr/lib"}, func(b string) bool { return has(b, name) })
}

func (m machine) belongsToRoot(file string) bool {
	info, err := vfs.Stat(file)
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && int(stat.Uid) == m.superuser
}
