// Package clusterdir reads and writes the files with which an operator administers a cluster: the copy of cluster.toml,
// the operators' public keys, signed changes, and the replicas' directories.
package clusterdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/internal/sys/vfs"
)

// File returns the cluster.toml of a directory, or path itself if it is a file.
func File(path string) string {
	if info, err := vfs.Stat(path); err == nil && !info.IsDir() {
		return path
	}
	return filepath.Join(path, config.ClusterFile)
}

// ClientKey returns the file of the key with which a command acts as a client or reader: given, unless that is empty,
// and otherwise the client.key of a directory or beside a cluster.toml. It returns "" if there is no such file.
func ClientKey(given, path string) string {
	if given != "" {
		return given
	}
	file := filepath.Join(filepath.Dir(File(path)), config.ClientKeyFile)
	if _, err := vfs.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	return file // the caller reports a file that cannot be read
}

// Load reads a cluster.toml and the operators next to it, which are nil if the directory has none.
func Load(file string) (config.Cluster, *reconfig.Operators, error) {
	cluster, err := config.LoadCluster(file)
	if err != nil {
		return cluster, nil, err
	}
	operators, err := reconfig.ReadOperators(filepath.Dir(file))
	if errors.Is(err, fs.ErrNotExist) {
		return cluster, nil, nil
	}
	if err != nil {
		return cluster, nil, err
	}
	return cluster, &operators, nil
}

// ReadChange reads a signed change.
func ReadChange(file string) (*reconfig.Document, error) {
	d, _, err := ReadChangeWithKey(file)
	return d, err
}

// ReadChangeWithKey is ReadChange, and also returns the submission key if the file contains one.
func ReadChangeWithKey(file string) (*reconfig.Document, *reconfig.SubmissionKey, error) {
	text, err := fsutil.ReadUpTo(file, reconfig.MaxDocument)
	if vfs.IsTooLarge(err) {
		return nil, nil, &config.Problem{File: file, What: fsutil.Reason(err),
			Remedy: "pass the file that prime change wrote"}
	} else if err != nil {
		return nil, nil, errkind.Invalid(err)
	}
	d, key, err := reconfig.ParseWithKey(text)
	for _, p := range config.Problems(err) {
		p.File = file
	}
	return d, key, err
}

// memberName matches the names of replica directories.
var memberName = regexp.MustCompile(`^r[1-9][0-9]?$`)

// Members returns the replica directories in a cluster directory, or dir itself if it belongs to a replica.
func Members(dir string) (all []string) {
	if _, err := vfs.Stat(filepath.Join(dir, config.NodeFile)); err == nil {
		return []string{dir}
	}
	entries, _ := vfs.ReadDir(dir) // the caller reports an unreadable directory when it opens a file there
	for _, e := range entries {
		folder := filepath.Join(dir, e.Name())
		if !memberName.MatchString(e.Name()) {
			continue
		}
		if _, err := vfs.Stat(filepath.Join(folder, config.NodeFile)); err == nil {
			all = append(all, folder)
		}
	}
	return all
}

// IsClassic reports whether a replica's or cluster's directory belongs to prime-classic.
func IsClassic(dir string) bool {
	for _, replica := range append(Members(dir), dir) {
		if settings(replica).App.Kind == config.AppClassic {
			return true
		}
	}
	// The operator's copy may have no replicas. gen_keys creates it under this name, beside address.config.
	_, err := vfs.Stat(filepath.Join(dir, "..", "address.config"))
	return err == nil && filepath.Base(dir) == "cluster" && len(Members(dir)) == 0
}

// RunCommand is the command that starts the replica of a directory. The command of an embedding program is unknown, so
// the result is then a description that can follow "start it with".
func RunCommand(dir string) string { return CommandFor(dir, settings(dir)) }

// CommandFor is RunCommand for settings that have been read.
func CommandFor(dir string, node config.Node) string {
	embedded, _ := vfs.Exists(filepath.Join(dir, datadir.EmbeddedFile)) // prime run reports an unreadable directory
	kind := node.App.Kind
	if kind == config.AppEmbedded || embedded && kind != config.AppEtcd && kind != config.AppClassic {
		return "the program that embeds the replica"
	}
	return machine{root: "/", user: os.Geteuid()}.startCommand(dir, node)
}

// foregroundCommand runs a replica as the current user.
func foregroundCommand(dir string, node config.Node) string {
	switch node.App.Kind {
	case config.AppEtcd:
		return shell.Command("prime-etcd", "replica", "--dir", shell.Name(dir))
	case config.AppClassic:
		return shell.Command("./prime", "-i", fmt.Sprint(node.ID))
	}
	return shell.Command("prime", "run", "--dir", shell.Name(dir))
}

// EtcdCommand is the command that starts a replica of prime-etcd.
func EtcdCommand(dir string) string {
	return CommandFor(dir, config.Node{App: config.App{Kind: config.AppEtcd}})
}

// RunsEtcd reports whether a directory is configured as a replica of prime-etcd.
func RunsEtcd(dir string) bool { return settings(dir).App.Kind == config.AppEtcd }

// settings returns a directory's node.toml, or zero values if it is unreadable or invalid.
func settings(dir string) config.Node {
	if text, err := vfs.ReadFile(filepath.Join(dir, config.NodeFile)); err == nil {
		if node, err := config.ParseNode(config.NodeFile, text); err == nil {
			return node
		}
	}
	return config.Node{}
}
