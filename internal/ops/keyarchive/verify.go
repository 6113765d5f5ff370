package keyarchive

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/figures"
	"github.com/primebft/prime/internal/sys/secret"
	"github.com/primebft/prime/threshold"
	"github.com/primebft/prime/threshold/bls"
)

// Archive holds verified files, with the trusted cluster.toml and operators.toml in place of the archived ones.
type Archive struct {
	Config   config.Config // without Dir
	Warnings []string
	Partial  bool // the source has files that the archive omits
	text     map[string][]byte
	savedID  int // as in node.toml; a reconfiguration may have changed the ID since
}

// Names lists the archive's files.
func (a *Archive) Names() []string { return slices.Sorted(maps.Keys(a.text)) }

// Settings returns the lines of node.toml that differ from its preset. No trusted file can confirm them.
func (a *Archive) Settings() (settings []string) {
	table := ""
	for line := range strings.Lines(string(a.Config.Node.Encode())) {
		switch line = strings.TrimSpace(line); {
		case strings.HasPrefix(line, "["):
			table = strings.Trim(line, "[]") + "."
		case line != "" && line[0] != '#':
			settings = append(settings, figures.Printable(table+line))
		}
	}
	return settings
}

// Device names the device that holds the identity key, for output. It is empty for a key in a file.
func (a *Archive) Device() string {
	if a.Config.Device == nil {
		return ""
	}
	return figures.Printable(secret.Redact(a.Config.Device.At))
}

// Verify checks that the files can run a member of the cluster in the trusted directory.
func (f Files) Verify(trusted string) (*Archive, error) {
	file := clusterdir.File(trusted)
	cluster, operators, err := clusterdir.Load(file)
	if err != nil {
		return nil, err
	}
	a := &Archive{Config: config.Config{Cluster: cluster}, text: map[string][]byte{}}
	a.text[config.ClusterFile] = cluster.Encode()
	if _, had := f.text[reconfig.OperatorsFile]; operators != nil {
		a.text[reconfig.OperatorsFile] = operators.Encode()
	} else if had {
		return nil, &config.Problem{File: filepath.Join(filepath.Dir(file), reconfig.OperatorsFile),
			What: "it does not exist", Remedy: reconfig.TrustedFilesRemedy}
	}
	own, err := config.ParseCluster(config.ClusterFile, f.text[config.ClusterFile])
	if err == nil && own.ID == cluster.ID && own.Epoch > cluster.Epoch {
		a.Warnings = append(a.Warnings, fmt.Sprintf("%s has epoch %d, but %s reports epoch %d; %s", file, cluster.Epoch,
			f.source, own.Epoch, reconfig.TrustedFilesRemedy))
	}
	if err = a.takeIdentity(f); err == nil {
		err = errors.Join(a.checkCluster(own, file), a.takeShare(f), a.takeTopology(f, operators))
	}
	if err == nil {
		err = a.Config.Validate()
	}
	for _, p := range config.Problems(err) {
		p.File = f.source + ": " + p.File
	}
	if err != nil {
		return nil, err
	}
	a.Partial = f.others
	for name := range f.text {
		_, kept := a.text[name]
		a.Partial = a.Partial || !kept
	}
	return a, nil
}

// checkCluster refuses an archive that was saved in another cluster with the same identity key, as after a second
// prime init with the same public key files. own is the archive's configuration, and may be empty.
func (a *Archive) checkCluster(own config.Cluster, trustedFile string) error {
	key, trusted := config.Permanent{Key: a.Config.Key, Device: a.Config.Device}, a.Config.Cluster
	if own.ID == trusted.ID || !slices.ContainsFunc(own.Replicas, key.Of) {
		return nil
	}
	return &config.Problem{File: config.ClusterFile, Field: "id",
		What: fmt.Sprintf("the key was saved in the cluster with ID %.8x, but %s has ID %.8x", own.ID[:], trustedFile,
			trusted.ID[:]),
		Remedy: "pass the directory of the replica's cluster to --trusted; if the key has moved to the other cluster, " +
			"save a new archive, or replace the replica"}
}

// take copies a file that the replica needs.
func (a *Archive) take(f Files, name, remedy string) ([]byte, error) {
	text, ok := f.text[name]
	if !ok {
		return nil, &config.Problem{File: name, What: "it is missing", Remedy: remedy}
	}
	a.text[name] = text
	return text, nil
}

// takeIdentity finds the replica by its identity key. A session key would start the replica, but could not recover it.
func (a *Archive) takeIdentity(f Files) error {
	c := &a.Config
	text, err := a.take(f, config.KeyFile, "pass an archive that prime archive wrote")
	if err != nil {
		return err
	}
	key, err := config.ParsePermanent(config.KeyFile, text)
	next, _ := config.ParsePermanent(config.NextKeyFile, f.text[config.NextKeyFile]) // an invalid key is no member's
	if slices.ContainsFunc(c.Cluster.Replicas, next.Of) {
		key, a.text[config.KeyFile] = next, f.text[config.NextKeyFile]
	} else if err != nil {
		return err
	} else if !slices.ContainsFunc(c.Cluster.Replicas, key.Of) {
		return &config.Problem{File: config.KeyFile,
			What: fmt.Sprintf("wrong key: it is not the identity key of a replica in epoch %d of cluster %q",
				c.Cluster.Epoch, c.Cluster.Name),
			Remedy: "use the current cluster.toml; if you replaced the replica or moved its key, use the archive of " +
				"the new key; otherwise replace the replica"}
	}
	if text, err = a.take(f, config.NodeFile, "add it with prime archive --node"); err != nil {
		return err
	}
	if c.Node, err = config.ParseNode(config.NodeFile, text); err != nil {
		return err
	}
	c.Key, c.Device, a.savedID = key.Key, key.Device, c.Node.ID
	if c.Cluster.Epoch > 1 || c.Device != nil { // as in config.Load: a reconfiguration can change the ID
		config.Keys{config.KeyFile: key}.FindPermanent(c)
	}
	return nil
}

// takeShare also checks the secret: config.Validate compares only the public half that the file states.
func (a *Archive) takeShare(f Files) error {
	c := &a.Config
	if c.Cluster.Proof != config.ProofBLS {
		return nil
	}
	const remedy = "save a new archive on the replica's machine"
	text, err := a.take(f, config.ShareFile, remedy)
	if err != nil {
		return err
	}
	if c.Share, err = config.ParseShare(config.ShareFile, text); err != nil {
		return err
	}
	sizes, err := c.Cluster.Group()
	if err != nil {
		return err
	}
	setup := threshold.Setup{Cluster: c.Cluster.ID, Quorum: sizes.Quorum(), Self: c.Node.ID, Secret: c.Share.Secret}
	for _, r := range c.Cluster.Replicas {
		setup.Keys = append(setup.Keys, r.ShareKey)
	}
	if _, err := (bls.Scheme{}).Open(setup); err != nil {
		return &config.Problem{File: config.ShareFile, What: err.Error()}
	}
	return nil
}

// takeTopology applies the checks of a starting replica to the topology that node.toml names.
func (a *Archive) takeTopology(f Files, operators *reconfig.Operators) error {
	const remedy = "add the current file with prime archive --topology"
	text, err := a.take(f, topology.FileName, remedy)
	switch name := a.Config.Node.Network.Overlay; {
	case name == "":
		return nil
	case filepath.IsAbs(name):
		a.Warnings = append(a.Warnings, fmt.Sprintf("the archive does not restore the topology %q; keep a copy", name))
		return nil
	case filepath.Clean(name) != topology.FileName:
		return &config.Problem{File: config.NodeFile, Field: "network.overlay",
			What: fmt.Sprintf("an archive cannot contain %q", name), Remedy: "name the file " + topology.FileName}
	case err != nil:
		return err
	}
	t, err := topology.Parse(topology.FileName, text)
	if err != nil {
		return err
	}
	if operators == nil || t.CheckSignatures(*operators) != nil && !t.Outlived(*operators) {
		return &config.Problem{File: topology.FileName, What: "the operators have not signed it", Remedy: remedy}
	}
	if t.CheckSignatures(*operators) != nil {
		a.Warnings = append(a.Warnings, topology.FileName+" is signed by a key that is not an operator's; "+remedy)
	}
	if id := a.Config.Node.ID; t.SiteOf(id) == nil {
		return &config.Problem{File: topology.FileName, What: fmt.Sprintf("no site has r%d", id), Remedy: remedy}
	}
	return nil
}
