package config

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Load reads and checks everything that the replica in folder dir is started with: cluster.toml, node.toml, replica.key. It
// names every fault, not only the first; each is a *Problem (see Problems).
func Load(dir string) (Config, error) {
	if p := reachable(dir); p != nil {
		return Config{}, p
	}
	if _, err := vfs.Stat(filepath.Join(dir, NodeFile)); errors.Is(err, fs.ErrNotExist) &&
		reachable(filepath.Join(dir, "r1")) == nil {
		return Config{}, &Problem{File: dir, What: "this is a cluster directory, not a replica directory",
			Remedy: "specify a replica directory, for example " + filepath.Join(dir, "r1")}
	}
	c := Config{Dir: dir}
	var errs [5]error
	c.Cluster, errs[0] = loadFile(filepath.Join(dir, ClusterFile), parseReplicaCluster)
	c.Node, errs[1] = loadFile(filepath.Join(dir, NodeFile), ParseNode)
	own, err := ReadPermanent(filepath.Join(dir, KeyFile))
	c.Key, c.Device, errs[2] = own.Key, own.Device, err
	errs[3] = exposed(dir)
	if errs[0] == nil && c.Cluster.threshold() {
		c.Share, errs[4] = ReadShare(filepath.Join(dir, ShareFile))
	}
	if errors.Join(errs[:3]...) == nil && (c.Cluster.Epoch > 1 || c.Device != nil) {
		var keys Keys
		if keys, errs[2] = ReadKeys(dir); errs[2] == nil && !keys.FindSelf(&c) {
			keys.FindPermanent(&c) // crossCheck reports a key that is not a member's
		}
	}
	if errors.Join(errs[0], errs[1]) == nil {
		for _, p := range c.crossCheck() {
			if p.File == KeyFile && errs[2] != nil || p.File == ShareFile && errs[4] != nil {
				continue // what ReadKey or ReadShare found says more
			}
			p.File = filepath.Join(dir, p.File)
			p.Line = lineOf(p)
			errs[3] = errors.Join(errs[3], p)
		}
	}
	if err := errors.Join(errs[:]...); err != nil {
		return Config{}, err
	}
	return c, nil
}

// lineOf looks up in a file that was well-formed a moment ago where the field of a fault is.
func lineOf(p *Problem) int {
	if p.Field == "" {
		return 0
	}
	data, err := readFile(p.File)
	if err != nil {
		return 0
	}
	return textfile.Locate(string(textfile.Text(data))).Of(p.Field)
}

// LoadCluster reads and checks one cluster.toml.
func LoadCluster(file string) (Cluster, error) { return loadFile(file, ParseCluster) }

// loadFile reads a file of bounded size and hands it to its parser.
func loadFile[T any](file string, parse func(string, []byte) (T, error)) (T, error) {
	data, err := readFile(file)
	if err != nil {
		var zero T
		return zero, err
	}
	return parse(file, data)
}

// readFile reads a configuration file.
func readFile(file string) ([]byte, error) {
	data, err := fsutil.ReadUpTo(file, maxFile)
	if err != nil {
		return nil, unreadable(file, err, "use a directory created by prime init or prime join")
	}
	return data, nil
}

// unreadable is the fault of a file that cannot be opened or read. remedy is for one that does not exist.
func unreadable(file string, err error, remedy string) *Problem {
	p := &Problem{File: file, What: "it cannot be read: " + fsutil.Reason(err), Remedy: "check the disk and the path"}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		p.What, p.Remedy = "it does not exist", remedy
	case errors.Is(err, fs.ErrPermission):
		p.What, p.Remedy = "permission denied", "run as its owner"
	case vfs.IsTooLarge(err):
		p.What, p.Remedy = fsutil.Reason(err), "check that it is the right file"
	}
	return p
}

// reachable finds whether dir is a folder.
func reachable(dir string) *Problem {
	info, err := vfs.Stat(dir)
	if err != nil {
		return unreadable(dir, err, "create the directory with prime init or prime join, or correct --dir")
	}
	if !info.IsDir() {
		return &Problem{File: dir, What: "not a directory",
			Remedy: "use a directory created by prime init or prime join"}
	}
	return nil
}

// exposed finds private keys in dir, beside the replica's own, that others can get at.
func exposed(dir string) error {
	entries, err := vfs.ReadDir(dir)
	if err != nil {
		return unreadable(dir, err, "")
	}
	var problems []*Problem
	for _, e := range entries {
		if filepath.Ext(e.Name()) != ".key" || e.Name() == KeyFile || e.Name() == ShareFile { // those are ReadKey's and ReadShare's
			continue
		}
		path := filepath.Join(dir, e.Name())
		if info, err := vfs.Stat(path); err == nil && info.Mode().IsRegular() && exposes(info) {
			problems = append(problems, &Problem{File: path,
				What:   fmt.Sprintf("a private key with mode %04o: others can get at it", info.Mode().Perm()),
				Remedy: shell.Command("chmod", "600", shell.Name(path))})
		}
	}
	return join(problems)
}

// Check names every fault in dir, a replica's folder or a cluster's with some of its replicas' folders; nil if there is none.
// Unlike Load, it also reports values that a replica replaces when it starts (see Node.Safe).
func Check(dir string) error {
	if p := reachable(dir); p != nil {
		return p
	}
	if _, err := vfs.Stat(filepath.Join(dir, NodeFile)); err == nil {
		c, err := Load(dir)
		if err != nil {
			return err
		}
		return c.unsafeSettings()
	}
	cluster, err := LoadCluster(filepath.Join(dir, ClusterFile))
	var errs []error
	if err != nil {
		errs = append(errs, err)
	}
	var builtIn *Config // the first replica with a built-in application; what one behind a socket computes is unknown
	for id := 1; id <= group.MaxReplicas; id++ {
		folder := filepath.Join(dir, fmt.Sprintf("r%d", id))
		if info, statErr := vfs.Stat(folder); statErr != nil || !info.IsDir() {
			continue // its machine has it
		}
		c, loadErr := Load(folder)
		if loadErr != nil {
			errs = append(errs, loadErr)
			continue
		}
		errs = append(errs, c.unsafeSettings())
		if c.Node.App.Kind != "socket" {
			builtIn = cmp.Or(builtIn, &c)
			errs = append(errs, c.sameApplication(*builtIn))
		}
		if c.Node.ID != id {
			errs = append(errs, &Problem{File: filepath.Join(folder, NodeFile), Field: "id",
				What: fmt.Sprintf("r%d in directory r%d", c.Node.ID, id), Remedy: "rename the directory or correct id"})
		}
		if err == nil && c.Cluster.Digest() != cluster.Digest() {
			errs = append(errs, &Problem{File: filepath.Join(folder, ClusterFile), Field: cluster.difference(c.Cluster),
				What:   "it differs from " + filepath.Join(dir, ClusterFile),
				Remedy: mismatchRemedy(dir, cluster, c.Cluster)})
		}
	}
	return errors.Join(errs...)
}

// mismatchRemedy is the advice for a replica whose configuration differs from that in the cluster's directory.
func mismatchRemedy(dir string, cluster, replica Cluster) string {
	if replica.ID == cluster.ID && replica.Epoch > cluster.Epoch { // as after every key rotation
		return "that file has an earlier epoch; while the cluster runs, update it with " +
			shell.Command("prime", "change", "--dir", shell.Name(dir), "--operator-key", "KEY")
	}
	if replica.ID == cluster.ID && replica.Epoch < cluster.Epoch {
		return "the replica has missed a change, and updates its file itself when it runs; " +
			shell.Command("prime", "status", "--dir", shell.Name(dir)) + " shows the next step"
	}
	return "replace it with that file, if that is the correct one"
}

// difference is the first setting covered by Digest in which two clusters differ.
func (c Cluster) difference(other Cluster) string {
	for _, s := range clusterSettings {
		if s.at(&c).literal() != s.at(&other).literal() {
			return s.path()
		}
	}
	if !c.clients().equal(other.clients()) {
		return "clients"
	}
	if !c.readers().equal(other.readers()) {
		return "readers"
	}
	for i, r := range c.Replicas {
		if i >= len(other.Replicas) || r.ID != other.Replicas[i].ID || !r.PublicKey.Equal(other.Replicas[i].PublicKey) ||
			!bytes.Equal(r.ShareKey, other.Replicas[i].ShareKey) {
			return element("replica", i+1)
		}
	}
	return "replica"
}

// newFolder makes dir with what fill puts into it, or leaves everything as it was. A folder that exists is refused
// unless it is empty; remedy says what to do about one that is not.
func newFolder(dir, remedy string, mode fs.FileMode, fill func(tmp string) error) error {
	err := fsutil.NewFolder(dir, mode, fill)
	fault, ok := errors.AsType[*fsutil.Fault](err)
	switch path, unread := errors.AsType[*fs.PathError](err); {
	case ok:
		return &Problem{File: filepath.Clean(dir), What: fault.What, Remedy: cmp.Or(fault.Remedy, remedy)}
	case unread && path.Path == filepath.Clean(dir):
		return unreadable(path.Path, err, "")
	}
	return err
}

// writeReplicaFolder fills the folder of one replica. secret is its key share, nil if the cluster has none.
func writeReplicaFolder(dir string, c Cluster, n Node, key ed25519.PrivateKey, secret []byte) error {
	var share error
	if secret != nil {
		r, _ := c.Replica(n.ID)
		share = WriteShare(filepath.Join(dir, ShareFile), Share{Public: r.ShareKey, Secret: secret}, fmt.Sprintf("replica r%d", n.ID))
	}
	return errors.Join(share,
		fsutil.WriteNew(filepath.Join(dir, ClusterFile), c.Encode(), 0o644),
		fsutil.WriteNew(filepath.Join(dir, NodeFile), n.Encode(), 0o644),
		WriteKey(filepath.Join(dir, KeyFile), key, fmt.Sprintf("replica r%d", n.ID)),
		MarkNew(dir), fsutil.SyncFolder(dir))
}
