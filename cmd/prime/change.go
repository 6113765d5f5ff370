package main

import (
	"cmp"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core/session"
)

// changeCmd is prime change.
type changeCmd struct {
	Make   changeMakeCmd   `cmd:"" default:"withargs" help:"Reconfigure a running cluster. The word make is optional."`
	Sign   changeSignCmd   `cmd:"" help:"Add an operator's signature to a change file."`
	Submit changeSubmitCmd `cmd:"" help:"Submit a change file that enough operators have signed."`
	Log    changeLogCmd    `cmd:"" help:"Show the history of reconfigurations."`
}

// How long a change can be decided, unless the operator says it.
const (
	validNow  = 15 * time.Minute
	validFile = 72 * time.Hour // if other operators have to sign
)

// changeFlags is what every form of prime change needs.
type changeFlags struct {
	Dir string `required:"" placeholder:"DIR" help:"Cluster or replica directory, or a copy of cluster.toml."`
	askFlags
}

// askFlags is what every command needs that asks an operator before it signs.
type askFlags struct {
	Yes  bool `help:"Do not ask for confirmation."`
	JSON bool `name:"json" help:"Print the result as JSON."`
}

// changeMakeCmd is prime change make.
type changeMakeCmd struct {
	changeFlags
	Settings       []string      `arg:"" optional:"" name:"setting=value" help:"Settings of cluster.toml, for example limits.sessions=20000, clients=any or clients=none."`
	AddClient      []string      `sep:"none" placeholder:"KEY|FILE" help:"Add a client's public key, or a file with one key per line, to the allowlist."`
	RemoveClient   []string      `sep:"none" placeholder:"KEY|FILE" help:"Remove a client's public key from the allowlist."`
	AddReader      []string      `sep:"none" placeholder:"KEY|FILE" help:"Authorize a public key to read every update."`
	RemoveReader   []string      `sep:"none" placeholder:"KEY|FILE" help:"Revoke a public key's read access."`
	AddReplica     []string      `sep:"none" placeholder:"FILE" help:"Add a replica, given its public key file from prime keygen."`
	ReplaceReplica []string      `sep:"none" placeholder:"FILE" help:"Replace the replica that has the same ID as this public key file."`
	RemoveReplica  []string      `placeholder:"rN" help:"Remove a replica. The highest-numbered replica takes over its ID."`
	AddOperator    []string      `sep:"none" placeholder:"KEY|FILE" help:"Authorize an operator's public key to sign later changes."`
	RemoveOperator []string      `sep:"none" placeholder:"KEY|FILE" help:"Revoke an operator's public key for later changes."`
	Quorum         int           `placeholder:"N" help:"Number of operator signatures that later changes require."`
	Absent         []string      `placeholder:"rN" help:"Proceed without the vote of this replica. It catches up automatically later."`
	OperatorKey    string        `placeholder:"FILE" help:"Your operator private key."`
	Out            string        `placeholder:"FILE" help:"Write the signed change to a new file for other operators, instead of submitting it."`
	Valid          time.Duration `help:"How long the signed change stays valid. Default: 15m, or 72h with --out."`
	Timeout        time.Duration `default:"10m" help:"How long to wait for the next epoch to start."`
	DryRun         bool          `help:"Show what would change, without changing anything."`
	Survivors      bool          `help:"Force a reconfiguration with the surviving replicas after permanent quorum loss."`
	From           string        `placeholder:"rN" help:"With --survivors: continue from this replica's state, even if too few others confirm it."`
	frontendFlags
}

// Help is shown below the flags.
func (*changeMakeCmd) Help() string {
	return `Queries the replicas, shows what would change, asks for confirmation, and signs the change. The replicas
then vote, the cluster commits the change, and the next epoch starts at the next checkpoint. Clients are served
throughout. Ctrl-C before the change is committed leaves the cluster unchanged.

Examples:
  prime change --dir demo --operator-key demo/operator.key limits.sessions=20000
  prime change --dir demo --operator-key demo/operator.key --replace-replica r2.public.toml
  prime change --dir demo --dry-run k=1 --add-replica r5.public.toml --add-replica r6.public.toml`
}

// Run changes the cluster.
func (c *changeMakeCmd) Run(g *globals) error {
	if c.Valid < 0 || c.Timeout <= 0 {
		return usageError(errors.New("--valid, --timeout: must be a positive duration, such as 30m"))
	}
	edits, err := c.edits()
	if err != nil {
		return err
	}
	absent, err := replicaIDs("--absent", c.Absent)
	if err != nil {
		return err
	}
	var key ed25519.PrivateKey
	if !c.DryRun {
		if key, err = c.prepare(g, c.OperatorKey); err != nil {
			return err
		}
	}
	if c.From != "" && !c.Survivors {
		return usageError(errors.New("--from: requires --survivors"))
	}
	p := &plan{changeFlags: c.changeFlags, g: g, emergency: c.Survivors, looks: c.DryRun}
	if err := p.find(); err != nil {
		return err
	}
	if err := c.editFrontends(p, &edits); err != nil {
		return err
	}
	if c.Survivors && p.running.Reset != config.ResetForbidden {
		return c.resetMake(p, key)
	}
	if c.Survivors {
		return c.surviveMake(p, edits, key)
	}
	if p.next, err = p.running.Edit(p.running.without(edits)); err != nil {
		return err
	}
	if err := cmp.Or(p.returning(), p.keepsReader()); err != nil {
		return err
	}
	if p.then, err = c.operators(p.running.operators); err != nil {
		return err
	}
	if len(p.differences()) == 0 {
		return p.already("unchanged", "nothing to change: the cluster already has this configuration")
	}
	p.next.Epoch++
	p.show()
	if c.DryRun {
		return p.result("planned", "nothing has changed")
	}
	return c.carryOut(p, absent, key)
}

// carryOut signs the change and submits it, or writes it to a file.
func (c *changeMakeCmd) carryOut(p *plan, absent []int, key ed25519.PrivateKey) error {
	if err := c.maySignAlone(p, key); err != nil {
		return err
	}
	voters, absent, err := p.running.voters(p.g.ctx, p.next, absent, c.Out != "")
	if err != nil {
		return err
	}
	if lead := time.Until(p.running.now()).Round(time.Second); lead > session.Grace {
		p.say("the cluster's agreed time is %s ahead of the local clock; the change expires by the agreed time", lead)
	}
	if err := p.confirm(p.g, "sign this change?"); err != nil {
		return err
	}
	until := c.until(p.running.now())
	p.document, err = reconfig.NewDocument(reconfig.Change{Cluster: p.running.ID, Epoch: p.next.Epoch,
		Before: p.running.Digest(), Next: p.next, Until: until, Absent: absent, Operators: *p.then})
	if err != nil {
		return err
	}
	p.document.Sign(key)
	if c.Out != "" {
		return p.write(c.Out)
	}
	return p.submit(voters, c.Timeout)
}

// maySignAlone refuses the key of somebody who is not an operator, or whose signature is not enough for what is asked.
func (c *changeMakeCmd) maySignAlone(p *plan, key ed25519.PrivateKey) error {
	if err := maySign(p.running.operators, key); err != nil {
		return err
	}
	if needed := p.running.operators.Quorum; needed > 1 && c.Out == "" {
		return usageError(fmt.Errorf("--out: %d operators have to sign; write the change to a file with --out, and have "+
			"the others run prime change sign", needed))
	}
	return nil
}

// until is the deadline of a change that is made at now.
func (c *changeMakeCmd) until(now time.Time) time.Time {
	if c.Out != "" {
		return now.Add(cmp.Or(c.Valid, validFile))
	}
	return now.Add(cmp.Or(c.Valid, validNow))
}

// edits reads what the command line wants to be different.
func (c *changeMakeCmd) edits() (e config.Edits, err error) {
	e.Settings = c.Settings
	var errs [7]error
	e.AddClients, errs[0] = publicKeys("--add-client", c.AddClient)
	e.RemoveClients, errs[1] = publicKeys("--remove-client", c.RemoveClient)
	e.Add, errs[2] = config.ReadMembers(c.AddReplica)
	e.Replace, errs[3] = config.ReadMembers(c.ReplaceReplica)
	e.Remove, errs[4] = replicaIDs("--remove-replica", c.RemoveReplica)
	e.AddReaders, errs[5] = publicKeys("--add-reader", c.AddReader)
	e.RemoveReaders, errs[6] = publicKeys("--remove-reader", c.RemoveReader)
	return e, errors.Join(errs[:]...)
}

// operators are those after the change.
func (c *changeMakeCmd) operators(now *reconfig.Operators) (*reconfig.Operators, error) {
	added, err := publicKeys("--add-operator", c.AddOperator)
	if err != nil {
		return nil, err
	}
	removed, err := publicKeys("--remove-operator", c.RemoveOperator)
	if err != nil || now == nil {
		return now, err
	}
	then := reconfig.Operators{Quorum: cmp.Or(c.Quorum, now.Quorum)}
	for _, key := range now.Keys {
		if i := slices.Index(removed, [32]byte(key)); i >= 0 {
			removed = slices.Delete(removed, i, i+1)
			continue
		}
		then.Keys = append(then.Keys, key)
	}
	if len(removed) > 0 {
		return nil, usageError(fmt.Errorf("--remove-operator: %x is not an operator of this cluster", removed[0]))
	}
	for _, key := range added {
		if !slices.ContainsFunc(then.Keys, func(k ed25519.PublicKey) bool { return [32]byte(k) == key }) {
			then.Keys = append(then.Keys, key[:])
		}
	}
	return &then, then.Validate()
}

// publicKeys reads public keys: each word is one, or the name of a file that has one a line.
func publicKeys(flag string, words []string) (keys [][32]byte, err error) {
	for _, word := range words {
		if b, err := hex.DecodeString(word); err == nil && len(b) == 32 {
			keys = append(keys, [32]byte(b))
			continue
		}
		if _, err := os.Stat(word); err != nil {
			return nil, usageError(fmt.Errorf("%s: %q is neither a public key (64 hexadecimal digits) nor a file of public keys",
				flag, word))
		}
		listed, err := config.ReadClients(word)
		if err != nil {
			return nil, err
		}
		if len(listed) == 0 {
			return nil, usageError(fmt.Errorf("%s: %s lists no key", flag, word))
		}
		keys = append(keys, listed...)
	}
	return keys, nil
}

// replicaIDs reads the names of replicas: r3 or 3.
func replicaIDs(flag string, words []string) (ids []int, err error) {
	for _, word := range words {
		id, err := strconv.Atoi(strings.TrimPrefix(word, "r"))
		if err != nil || id < 1 {
			return nil, usageError(fmt.Errorf("%s: %q is not a replica name, such as r3", flag, word))
		}
		ids = append(ids, id)
	}
	return ids, nil
}
