package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/cmd/internal/newcluster"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// joinFileName is the joinFile in a cluster's directory.
const joinFileName = "join.json"

// joinFile carries a new cluster from prime init to prime join. It has no secret, and is the same for all replicas.
type joinFile struct {
	Operators reconfig.Operators `json:"operators"`
	Cluster   string             `json:"cluster"` // the text of cluster.toml
	Node      string             `json:"node"`    // the text of node.toml, except for the id
}

// createPublic creates the directory of a cluster whose replicas have their own keys. It returns the operator's key file.
func createPublic(dir string, cluster config.Cluster, node config.Node) (config.Cluster, string, error) {
	cluster, err := config.CreatePublic(dir, cluster, node)
	if err != nil {
		return cluster, "", err
	}
	key, err := newcluster.FirstOperator(dir, config.Cluster{})
	if err != nil {
		return cluster, "", err
	}
	node.ID = 1
	f := joinFile{Cluster: string(cluster.Encode()), Node: string(node.Encode())}
	if f.Operators, err = reconfig.ReadOperators(dir); err == nil {
		text, _ := json.MarshalIndent(f, "", "  ") // only strings and numbers
		err = fsutil.WriteNew(filepath.Join(dir, joinFileName), append(text, '\n'), 0o644)
	}
	if err = errors.Join(err, fsutil.SyncFolder(dir)); err != nil {
		err = errors.Join(err, fsutil.DiscardFolder(dir))
	}
	return cluster, key, err
}

// joinFrom is prime join --from.
func (c *joinCmd) joinFrom(g *globals, command *kong.Context) error {
	for _, p := range command.Path {
		if p.Positional != nil ||
			p.Flag != nil && !slices.Contains([]string{"dir", "from", "json", "log-level"}, p.Flag.Name) {
			return usageError(errors.New("--from: the file has all settings; pass only --dir with it"))
		}
	}
	f, err := readJoinFile(c.From, g.in)
	if err != nil {
		return usageError(fmt.Errorf("--from: %w; pass the %s that prime init created", err, joinFileName))
	}
	cluster, badCluster := config.ParseCluster(c.From+": cluster", []byte(f.Cluster))
	node, badNode := config.ParseNode(c.From+": node", []byte(f.Node))
	if err := errors.Join(badCluster, badNode); err != nil {
		return err
	}
	joined, err := config.JoinCreated(c.Dir, cluster, node)
	if err == nil {
		err = clusterdir.Install(c.Dir, f.Operators)
	}
	if err != nil {
		return err
	}
	return c.print(g, joined, true)
}

func readJoinFile(name string, in io.Reader) (f joinFile, err error) {
	var text []byte
	if name == "-" {
		text, err = vfs.ReadAll(in, vfs.MaxFile)
	} else {
		text, err = vfs.ReadFile(name)
	}
	if err != nil {
		return f, err
	}
	if json.Unmarshal(text, &f) != nil || f.Operators.Validate() != nil { // their errors could quote a private key
		return f, errors.New("the file is damaged, or of another kind")
	}
	return f, f.Operators.CheckNew()
}
