package main

import (
	"fmt"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/crypto/identity"
	"github.com/primebft/prime/internal/sys/shell"
)

// recoverCmd is prime recover.
type recoverCmd struct {
	Dir string `required:"" help:"The folder of the replica, which must not run."`
	Why string `default:"an operator wants it" help:"What to tell people who look at its status."`

	Device string `placeholder:"DEVICE" help:"Move its permanent key to a device, too, as for prime keygen."`

	JSON bool `name:"json" help:"Print the result as JSON."`
}

// Help is shown below the flags.
func (*recoverCmd) Help() string {
	return `For a replica whose memory or session key you do not trust: it was compromised and has been cleaned, it is
proven faulty, or it says that it needs this. Its next start gets it a new key and the state of the others,
while they go on. What it had is not used any more. A replica that has lost its log does the same by itself.

Example:
  prime recover --dir /var/lib/prime/r2 --why "cleaned after an intrusion"
  prime run --dir /var/lib/prime/r2

With --device, the permanent key moves to a TPM 2.0 or a token at the same time. replica.key then says which
device has it: keep a copy of the new one. Whoever has read the old one can do nothing with it any more.
  prime recover --dir /var/lib/prime/r2 --device /dev/tpmrm0 --why "its key moves to the TPM"`
}

// Run notes it in the folder.
func (c *recoverCmd) Run(g *globals) error {
	cfg, err := config.Load(c.Dir)
	if err != nil {
		return err
	}
	device, err := permanentIn(c.Device)
	if err != nil {
		return err
	}
	if err := prime.Forget(cfg, c.Why); err != nil {
		return err
	}
	if device != nil {
		if err := identity.Await(c.Dir, *device, cfg.Node.ID); err != nil {
			return err
		}
	}
	if c.JSON {
		return g.printJSON(struct {
			Replica int    `json:"replica"`
			Why     string `json:"why"`
		}{cfg.Node.ID, c.Why})
	}
	fmt.Fprintf(g.out, "r%d gets a new key and the others' state at its next start: %s\n", cfg.Node.ID,
		runCommand(c.Dir))
	if cfg.Cluster.Proof == config.ProofBLS {
		fmt.Fprintf(g.out, "its key share stays the same, so whoever has read it can still use it: where replicas are "+
			"cleaned, change the cluster to lists with %s\n", shell.Command("prime", "change", "proof=list"))
	}
	return nil
}
