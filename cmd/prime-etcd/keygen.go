package main

import (
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
)

// keygenCmd is prime-etcd keygen.
type keygenCmd struct {
	Dir     string `required:"" placeholder:"DIR" help:"Frontend directory to create. It must not exist."`
	Cluster string `required:"" placeholder:"FILE" help:"The cluster's cluster.toml."`
	JSON    bool   `name:"json" help:"Print the result as JSON."`
}

// Help is shown below the flags.
func (*keygenCmd) Help() string {
	return `Writes the private key DIR/front.key, which stays on this machine, and DIR/cluster.toml. The frontend can
serve once an operator has authorized its public key. The output includes the command for that.

Example:
  prime-etcd keygen --dir front2 --cluster demo/cluster.toml`
}

// Run makes the folder.
func (c *keygenCmd) Run(on *commandline.Invocation) error {
	cluster, err := config.LoadCluster(c.Cluster)
	if err == nil {
		err = store.CheckCluster(cluster, c.Cluster)
	}
	if err != nil {
		return err
	}
	front, err := makeFront(c.Dir, cluster, newKey())
	if err != nil {
		return err
	}
	if c.JSON {
		return on.PrintJSON(front)
	}
	_, err = fmt.Fprintf(on.Out, "created %s\nan operator authorizes the frontend with: %s\nthen start it with: %s\n",
		c.Dir,
		admitCommand(front.PublicKey), serveCommand(c.Dir))
	return err
}

// makeFront makes the folder of a front.
func makeFront(dir string, cluster config.Cluster, key ed25519.PrivateKey) (madeFront, error) {
	err := fsutil.NewFolder(dir, 0o700, func(tmp string) error {
		return errors.Join(config.WriteKey(filepath.Join(tmp, keyFile), key, "a front of "+name),
			fsutil.WriteNew(filepath.Join(tmp, config.ClusterFile), cluster.Encode(), 0o644))
	})
	if fault, ok := errors.AsType[*fsutil.Fault](err); ok {
		if fault.Remedy == "" {
			fault.Remedy = "choose another --dir, or remove the directory if its key is no longer needed"
		}
		err = &config.Problem{File: dir, What: fault.What, Remedy: fault.Remedy}
	}
	return madeFront{Dir: dir, PublicKey: publicText(key)}, err
}

func newKey() ed25519.PrivateKey {
	_, key, _ := ed25519.GenerateKey(nil) // the system's source does not fail
	return key
}

func public(key ed25519.PrivateKey) [32]byte { return [32]byte(key.Public().(ed25519.PublicKey)) }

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
