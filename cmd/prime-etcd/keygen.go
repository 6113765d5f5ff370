package main

import (
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/ops/etcdconf"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
)

// publicFile, in a frontend's directory, has its public key and name for the operator.
const publicFile = "front.pub"

// keygenCmd is prime-etcd keygen.
type keygenCmd struct {
	Dir     string `required:"" placeholder:"DIR" help:"Frontend directory to create. It must be empty or not exist."`
	Cluster string `placeholder:"FILE" help:"The cluster's cluster.toml, if the cluster exists already."`
	Name    string `help:"Name by which operators list and revoke the frontend. Default: the name of its directory."`
	JSON    bool   `name:"json" help:"Print the result as JSON."`
}

// Help is shown below the flags.
func (*keygenCmd) Help() string {
	return `Writes the private key DIR/front.key, which stays on this machine, and the public key file DIR/front.pub,
which you give to an operator. The frontend can serve once the operator has authorized that key and DIR has a copy
of cluster.toml. The output includes the commands.

Examples:
  prime-etcd keygen --dir front1
  prime-etcd keygen --dir front2 --cluster demo/cluster.toml`
}

// Run creates the directory.
func (c *keygenCmd) Run(on *commandline.Invocation) error {
	if base := filepath.Base(c.Dir); c.Name == "" && etcdconf.ValidName(base) {
		c.Name = base
	} else if c.Name != "" && !etcdconf.ValidName(c.Name) {
		return usage("--name %q: must be %s", c.Name, etcdconf.NameRule)
	}
	var cluster []byte
	if c.Cluster != "" {
		loaded, err := config.LoadCluster(c.Cluster)
		if err == nil {
			err = store.CheckCluster(loaded, c.Cluster)
		}
		if err != nil {
			return err
		}
		cluster = addressbook.Encode(loaded)
	}
	front, err := makeFront(c.Dir, 0o700, c.Name, cluster, client.NewKey())
	if err != nil {
		return err
	}
	if c.JSON {
		return on.PrintJSON(front)
	}
	fmt.Fprintf(on.Out, "created %s with the public key %s\ngive %s to an operator, who authorizes it with: %s\n",
		c.Dir, front.PublicKey, front.PublicFile,
		shell.Command("prime", "change", "--dir", "CLUSTER", "--operator-key", "KEY", "--add-frontend", publicFile))
	if cluster == nil {
		fmt.Fprintf(on.Out, "for a new cluster, the operator adds it to the file for prime join --app etcd --clients\n"+
			"copy the cluster's %s into %s\n", config.ClusterFile, c.Dir)
	}
	fmt.Fprintln(on.Out, "then start the frontend with:", serveCommand(c.Dir))
	_, err = fmt.Fprintln(on.Out, "if the key is only for backups, the operator instead gives it read access with:",
		shell.Command("prime", "change", "--dir", "CLUSTER", "--operator-key", "KEY", "--add-reader", publicFile))
	return err
}

// makeFront creates the directory of a frontend. cluster is its cluster.toml, or nil if there is none yet.
func makeFront(dir string, mode fs.FileMode, frontName string, cluster []byte,
	key ed25519.PrivateKey) (madeFront, error) {
	err := fsutil.NewFolder(dir, mode, func(tmp string) error {
		line := etcdconf.EncodeFrontends(etcdconf.Frontend{Key: client.PublicKey(key), Name: frontName})
		err := errors.Join(config.WriteKey(filepath.Join(tmp, keyFile), key, "a front of "+name),
			fsutil.WriteNew(filepath.Join(tmp, publicFile), line, 0o644))
		if err != nil || cluster == nil {
			return err
		}
		return fsutil.WriteNew(filepath.Join(tmp, config.ClusterFile), cluster, 0o644)
	})
	if fault, ok := errors.AsType[*fsutil.Fault](err); ok {
		if fault.Remedy == "" {
			fault.Remedy = "choose another --dir, or remove the directory if its key is no longer needed"
		}
		err = &config.Problem{File: dir, What: fault.What, Remedy: fault.Remedy}
	}
	return madeFront{Dir: dir, PublicKey: publicText(key), Name: frontName,
		PublicFile: filepath.Join(dir, publicFile)}, err
}

func publicText(key ed25519.PrivateKey) string {
	return hex.EncodeToString(key.Public().(ed25519.PublicKey))
}

// admitCommand is the command by which an operator lets a front write and read.
func admitCommand(key string) string {
	return shell.Command("prime", "change", "--dir", "CLUSTER", "--operator-key", "KEY", "--add-client", key,
		"--add-reader", key)
}

// serveCommand is the command that starts the front of a folder.
func serveCommand(dir string) string { return shell.Command(name, "serve", "--dir", shell.Name(dir)) }
