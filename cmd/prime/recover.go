package main

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/crypto/identity"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/keyarchive"
	"github.com/primebft/prime/internal/running"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
)

// recoverCmd is prime recover.
type recoverCmd struct {
	Dir string `required:"" placeholder:"DIR" help:"Replica directory. The replica must be stopped."`
	Why string `default:"an operator wants it" help:"Reason shown in the replica's status."`

	Device string `xor:"scope" placeholder:"DEVICE" help:"Also move the identity key to this device, as in prime keygen."`

	Application bool `xor:"scope" help:"Replace only the application's state. Keep the session key and write-ahead log."`

	Survivor bool `xor:"scope" help:"Trust a possibly old disk, and offer its state to a forced change."`

	Archive string `placeholder:"FILE|-" help:"Rebuild an empty or missing --dir from this key archive."`
	Trusted string `placeholder:"DIR" help:"For --archive: directory with current cluster.toml and operators.toml."`

	JSON bool `name:"json" help:"Print the result as JSON."`
}

const recoverInTurn = `Recover one replica at a time, or the cluster can lose its quorum permanently.
Before you recover the next one, wait until prime status --wait succeeds in the cluster's directory.
If too few other replicas have a current state, see --survivor.`

// Help is shown below the flags.
func (*recoverCmd) Help() string {
	return `Use this when a replica's state is damaged or outdated, it was proven faulty, or its status asks for recovery.
At its next start, the replica discards its state, rotates its session key and fetches the state from the other
replicas, which keep running. A replica that has lost its write-ahead log does this automatically.

This command alone does not evict an intruder, because it keeps the identity key and the configuration files.
After an intrusion, see docs/operate/rejuvenation.md.

` + recoverInTurn + `
A replica that has rotated its key in the last ten minutes stays "renewing" until they have passed.

Example:
  prime recover --dir /var/lib/prime/r2 --why "proven faulty"
  prime run --dir /var/lib/prime/r2

After a lost disk, --archive rebuilds the directory from the file that prime archive saved. The cluster's configuration
comes from --trusted, so the archive may be older than any reconfiguration.

Example after a lost disk:
  prime recover --dir /var/lib/prime/r2 --archive r2-keys.tar --trusted plant-7

With --survivor, you declare the disk trustworthy, though perhaps old. Use this if too few other replicas have a current
state, as after all disks were restored from snapshots, and never after an intrusion. The replica keeps its state and
session key, but signs nothing until prime change --survivors has begun the next epoch. The flag also undoes an earlier
prime recover that is still waiting for a quorum.

With --application, the replica keeps its key and its votes, and only installs the other replicas' application state.
Use this after you have corrected a faulty application, or if the file "contradicted" is damaged.

With --device, the replica also gets a new identity key in a TPM 2.0 or a token, and the old identity key becomes
useless. replica.key then refers to the device; save a new key archive.

Example with a TPM:
  prime recover --dir /var/lib/prime/r2 --device /dev/tpmrm0 --why "moving the key to the TPM"`
}

// recovered is the output with --json.
type recovered struct {
	Replica     int    `json:"replica"`
	Why         string `json:"why"`
	Application bool   `json:"application,omitempty"`
	Survivor    bool   `json:"survivor,omitempty"`
}

func (c *recoverCmd) replaceApplicationState(g *globals, cfg config.Config) error {
	dir, err := datadir.Open(c.Dir)
	if err != nil {
		return err
	}
	if err := errors.Join(dir.CondemnApplication(cfg), dir.Close()); err != nil {
		return err
	}
	if c.JSON {
		return g.printJSON(recovered{Replica: cfg.Node.ID, Why: c.Why, Application: true})
	}
	fmt.Fprintf(g.out, "r%d will replace its application's state with that of the other replicas at its next start; "+
		"start it with %s\n%s\n", cfg.Node.ID, clusterdir.RunCommand(c.Dir), recoverInTurn)
	return nil
}

// markSurvivor is prime recover --survivor.
func (c *recoverCmd) markSurvivor(g *globals, cfg config.Config) error {
	dir, err := datadir.Open(c.Dir)
	if err != nil {
		return err
	}
	if err := errors.Join(dir.MarkSurvivor(cfg, c.Why), dir.Close()); err != nil {
		return err
	}
	if c.JSON {
		return g.printJSON(recovered{Replica: cfg.Node.ID, Why: c.Why, Survivor: true})
	}
	fmt.Fprintf(g.out, "r%d keeps its state, and waits for a forced reconfiguration; start it with %s\n"+
		"When all survivors have started, run prime change --survivors on an operator's machine.\n",
		cfg.Node.ID, clusterdir.RunCommand(c.Dir))
	return nil
}

// stripLocalAddresses removes forwarded ports from a replica's file, which may have come from an operator.
func stripLocalAddresses(file string) error {
	c, err := config.LoadCluster(file)
	if err != nil || bytes.Equal(c.Encode(), addressbook.Encode(c)) {
		return err
	}
	return fsutil.Replace(file, c.Encode())
}

// rebuild is prime recover --archive.
func (c *recoverCmd) rebuild(g *globals) error {
	switch {
	case c.Archive == "":
		return usageError(errors.New("--trusted: there is no archive to verify; add --archive, or omit --trusted"))
	case c.Trusted == "":
		return usageError(errors.New("--archive: " + needsTrusted))
	case c.Application:
		return usageError(errors.New("--application: a rebuilt replica fetches all state; omit --application"))
	case c.Survivor:
		return usageError(errors.New("--survivor: a rebuilt replica has no state to offer; omit --survivor"))
	}
	files, err := keyarchive.Read(c.Archive, g.in)
	if err != nil {
		return err
	}
	a, err := verifyArchive(g, files, c.Trusted)
	if err != nil {
		return err
	}
	err = a.Restore(c.Dir, func(staged string) error {
		cfg, err := config.Load(staged)
		// A replica that is rebuilt to wait for a new key never takes part in a reset. So where resets are allowed, it
		// learns of its loss from its peers instead.
		if err != nil || cfg.Cluster.Reset != config.ResetForbidden && c.Device == "" {
			return err
		}
		return c.discardState(g, cfg)
	})
	if err != nil {
		return err
	}
	if a.Partial {
		fmt.Fprintln(g.err, "warning: the archive has other files, which were not restored; tar -tf lists its content")
	}
	if err := c.print(g, a.Config); err != nil || c.JSON {
		return err
	}
	printUnverified(g.out, a)
	return nil
}

// Run records the recovery in the data directory.
func (c *recoverCmd) Run(g *globals) error {
	if c.Archive != "" || c.Trusted != "" {
		return c.rebuild(g)
	}
	running.RestoreKeyModes(c.Dir, g.log)
	cfg, err := config.Load(c.Dir)
	if err != nil {
		return err
	}
	if c.Application {
		return c.replaceApplicationState(g, cfg)
	}
	if c.Survivor {
		return c.markSurvivor(g, cfg)
	}
	if err := c.discardState(g, cfg); err != nil {
		return err
	}
	return c.print(g, cfg)
}

// discardState makes the replica in cfg.Dir rotate its key and fetch the state at its next start.
func (c *recoverCmd) discardState(g *globals, cfg config.Config) error {
	device, err := permanentIn(g.ctx, c.Device)
	if err != nil {
		return err
	}
	keys, err := config.ReadKeys(cfg.Dir)
	if err != nil {
		return err
	}
	if err := stripLocalAddresses(clusterdir.File(cfg.Dir)); err != nil {
		return err
	}
	if err := prime.Forget(cfg, c.Why); err != nil {
		return err
	}
	self, _ := cfg.Cluster.Replica(cfg.Node.ID)
	if next, pending := keys[config.NextKeyFile]; pending && !next.Of(self) && device == nil {
		g.log.Warn("cancelled a pending move of the identity key; to move the key, repeat the command with --device",
			"kept_as", datadir.UnusedKeyPrefix+"N")
	}
	if device != nil {
		return identity.Await(cfg.Dir, *device, cfg.Node.ID)
	}
	return nil
}

func (c *recoverCmd) print(g *globals, cfg config.Config) error {
	if c.JSON {
		return g.printJSON(recovered{Replica: cfg.Node.ID, Why: c.Why})
	}
	fmt.Fprintf(g.out, "r%d will rotate its session key and fetch the state from the other replicas at its "+
		"next start; start it with %s\n", cfg.Node.ID,
		clusterdir.RunCommand(c.Dir))
	fmt.Fprintln(g.out, recoverInTurn)
	if cfg.Cluster.Proof == config.ProofBLS {
		fmt.Fprintf(g.out, "its key share does not change, so an attacker who has read it can still use it; "+
			"if you rejuvenate replicas, switch the cluster to signature lists with %s\n",
			shell.Command("prime", "change", "proof=list"))
	}
	return nil
}
