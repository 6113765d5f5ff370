package main

import (
	"cmp"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/manage"
)

// operatorsCmd is prime operators.
type operatorsCmd struct {
	Install operatorsInstallCmd `cmd:"" default:"withargs" help:"Install operator public keys on a replica that has none. The word install is optional."`
	Keygen  operatorsKeygenCmd  `cmd:"" help:"Generate an operator key."`
}

// operatorsInstallCmd is prime operators install.
type operatorsInstallCmd struct {
	Dir    string   `required:"" placeholder:"DIR" help:"Replica directory."`
	Quorum int      `default:"1" help:"Number of operator signatures that a change requires."`
	JSON   bool     `name:"json" help:"Print the result as JSON."`
	Keys   []string `arg:"" name:"key|file" help:"Operator public keys, or files with one key per line."`
}

// Help is shown below the flags.
func (*operatorsInstallCmd) Help() string {
	return `Use this for a cluster that was created without operators. Run it at every replica with the same keys. Once
operators are installed, only prime change can replace them.

Example:
  prime operators keygen anna.key
  prime operators --dir /var/lib/prime/r2 --quorum 1 3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29`
}

// Run installs.
func (c *operatorsInstallCmd) Run(g *globals) error {
	loaded, err := config.Load(c.Dir)
	if err != nil {
		return err
	}
	operators, err := readOperators("operators", c.Quorum, c.Keys)
	if err != nil {
		return err
	}
	if err := manage.InstallOperators(c.Dir, manage.Operators(operators)); err != nil {
		return err
	}
	if c.JSON {
		return g.printJSON(struct {
			Replica int `json:"replica"`
			reconfig.Operators
		}{loaded.Node.ID, operators})
	}
	words := []string{"prime", "operators", "--dir", "DIR", "--quorum", fmt.Sprint(c.Quorum)}
	for _, key := range operators.Keys {
		words = append(words, hex.EncodeToString(key))
	}
	fmt.Fprintf(g.out, "installed the operator keys of r%d; they take effect at its next start\n"+
		"repeat this at every other replica: %s\n",
		loaded.Node.ID, shell.Command(words...))
	return nil
}

// readOperators reads who may sign changes from a command line.
func readOperators(flag string, quorum int, words []string) (o reconfig.Operators, err error) {
	if o.Keys, err = operatorKeys(flag, words); err != nil {
		return o, err
	}
	o.Quorum = quorum
	return o, cmp.Or(o.Validate(), o.CheckNew())
}

// operatorsKeygenCmd is prime operators keygen.
type operatorsKeygenCmd struct {
	JSON bool   `name:"json" help:"Print the result as JSON."`
	File string `arg:"" help:"New file to create."`
}

// Help is shown below the flags.
func (*operatorsKeygenCmd) Help() string {
	return `Writes the private key to the file and prints the public key. Give the public key to the replicas with
prime join, prime operators or prime change. The private key authorizes changes to the cluster, so do not store it
on the replicas' machines.

Example:
  prime operators keygen anna.key`
}

// Run makes the key.
func (c *operatorsKeygenCmd) Run(g *globals) error {
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	if err := config.WriteOperatorKey(c.File, key); err != nil {
		return err
	}
	return printPublicKey(g, c.File, public, c.JSON)
}

// printPublicKey prints the public half of a new key.
func printPublicKey(g *globals, file string, public ed25519.PublicKey, asJSON bool) (err error) {
	if asJSON {
		return g.printJSON(struct {
			File      string `json:"file"`
			PublicKey string `json:"public_key"`
		}{file, hex.EncodeToString(public)})
	}
	_, err = fmt.Fprintln(g.out, hex.EncodeToString(public))
	return err
}
