package main

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/primebft/prime/cmd/internal/newcluster"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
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

// clusterID is the ID that the cluster must have: a hash of the whole file, except for the ID that is listed in it. The
// new operator key makes it unique. A replica with a modified file thus belongs to another cluster, and connects
// neither to its peers nor to the operator's clients. The digest alone would miss operators, addresses and node.toml.
func (f joinFile) clusterID(listed [32]byte) [32]byte {
	before, after, _ := strings.Cut(f.Cluster, hex.EncodeToString(listed[:]))
	b := fmt.Appendf(nil, "prime: cluster made from join.json\x00%d %x", f.Operators.Quorum, f.Operators.Keys)
	for _, text := range []string{before, after, f.Node} {
		b = fmt.Appendf(b, " %d %s", len(text), text)
	}
	return sha256.Sum256(b)
}

// createPublic creates the directory of a cluster whose replicas have their own keys. It returns operator.key's path.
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
		cluster.ID = f.clusterID(cluster.ID)
		f.Cluster = string(cluster.Encode())
		text, _ := json.MarshalIndent(f, "", "  ") // only strings and numbers
		err = errors.Join(fsutil.Replace(filepath.Join(dir, config.ClusterFile), []byte(f.Cluster)),
			fsutil.WriteNew(filepath.Join(dir, joinFileName), append(text, '\n'), 0o644))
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
	if cluster.ID != f.clusterID(cluster.ID) {
		return usageError(errors.New("--from: the file was modified after prime init created it; pass the original, " +
			"or run prime init again with other flags"))
	}
	joined, err := config.JoinCreated(c.Dir, cluster, node)
	if err == nil {
		err = clusterdir.Install(c.Dir, f.Operators)
	}
	if err != nil {
		return err
	}
	newcluster.Warn(g.err, joined.Cluster, false)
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
	text = textfile.Text(text)
	err = textfile.ExplainJSON(text, json.Unmarshal(text, &f))
	if _, edited := errors.AsType[*textfile.Fault](err); edited {
		return f, err
	}
	if err != nil || f.Operators.Validate() != nil { // their errors could quote a private key
		return f, errors.New("the file is damaged, or of another kind")
	}
	return f, f.Operators.CheckNew()
}
