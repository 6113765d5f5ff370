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
	Make   changeMakeCmd   `cmd:"" default:"withargs" help:"Change a running cluster. The word make can be left out."`
	Sign   changeSignCmd   `cmd:"" help:"Sign a change as one more operator."`
	Submit changeSubmitCmd `cmd:"" help:"Submit a change that enough operators have signed."`
	Log    changeLogCmd    `cmd:"" help:"Show who changed what, and when."`
}

// How long a change can be decided, unless the operator says it.
const (
	validNow  = 15 * time.Minute
	validFile = 72 * time.Hour // if other operators have to sign
)

// changeFlags is what every form of prime change needs.
type changeFlags struct {
	Dir string `required:"" help:"A cluster's folder or a replica's, or a copy of cluster.toml."`
	askFlags
}

// askFlags is what every command needs that asks an operator before it signs.
type askFlags struct {
	Yes  bool `help:"Do not ask before anything is signed or submitted."`
	JSON bool `name:"json" help:"Print the result as JSON."`
}

// changeMakeCmd is prime change make.
type changeMakeCmd struct {
	changeFlags
	Settings       []string      `arg:"" optional:"" name:"setting=value" help:"Settings as in cluster.toml, for example limits.sessions=20000; also clients=any and clients=none."`
	AddClient      []string      `sep:"none" placeholder:"KEY|FILE" help:"Admit a client by its public key, or those of a file with a key a line."`
	RemoveClient   []string      `sep:"none" placeholder:"KEY|FILE" help:"Admit them no longer."`
	AddReader      []string      `sep:"none" placeholder:"KEY|FILE" help:"Let a key read: it sees every update."`
	RemoveReader   []string      `sep:"none" placeholder:"KEY|FILE" help:"Let it read no longer."`
	AddReplica     []string      `sep:"none" placeholder:"FILE" help:"Add the replica that prime keygen wrote this public file for."`
	ReplaceReplica []string      `sep:"none" placeholder:"FILE" help:"Put the replica of this public file into the place of the one with its id."`
	RemoveReplica  []string      `placeholder:"rN" help:"Remove a replica. The last one takes its number."`
	AddOperator    []string      `sep:"none" placeholder:"KEY|FILE" help:"Let another operator sign the changes after this one."`
	RemoveOperator []string      `sep:"none" placeholder:"KEY|FILE" help:"Let an operator sign no changes after this one."`
	Quorum         int           `placeholder:"N" help:"How many operators have to sign the changes after this one."`
	Absent         []string      `placeholder:"rN" help:"Do not wait for a replica that cannot vote now. It follows later by itself."`
	OperatorKey    string        `placeholder:"FILE" help:"Your private key as an operator."`
	Out            string        `placeholder:"FILE" help:"Write the signed change to a new file, for other operators, and submit nothing."`
	Valid          time.Duration `help:"How long the cluster may decide the change: 15m, or 72h with --out, unless you say."`
	Timeout        time.Duration `default:"10m" help:"How long to wait until the next epoch runs."`
	DryRun         bool          `help:"Show what would change, and stop."`
	Survivors      bool          `help:"Go on with the replicas that are left, when too many are lost for good to decide anything."`
	From           string        `placeholder:"rN" help:"With --survivors: go on from this replica's state, although too few others have the same."`
}

// Help is shown below the flags.
func (*changeMakeCmd) Help() string {
	return `Asks the replicas how they are, shows what would change, asks you, and signs. The replicas vote, the cluster
decides, and its next epoch begins at the next checkpoint. Clients go on meanwhile. Until the decision nothing has
changed, and Ctrl-C leaves it so.

Examples:
  prime change --dir demo --operator-key demo/operator.key limits.sessions=20000
  prime change --dir demo --operator-key demo/operator.key --replace-replica r2.public.toml
  prime change --dir demo --dry-run k=1 --add-replica r5.public.toml --add-replica r6.public.toml`
}

// Run changes the cluster.
func (c *changeMakeCmd) Run(g *globals) error {
	if c.Valid < 0 || c.Timeout <= 0 {
		return usageError(errors.New("--valid, --timeout: give a time above 0, such as 30m"))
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
		return usageError(errors.New("--from: it is for --survivors: the cluster chooses otherwise"))
	}
	p := &plan{changeFlags: c.changeFlags, g: g, emergency: c.Survivors, looks: c.DryRun}
	if err := p.find(); err != nil {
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
	if err := p.returning(); err != nil {
		return err
	}
	if p.then, err = c.operators(p.running.operators); err != nil {
		return err
	}
	if len(p.differences()) == 0 {
		return p.already("unchanged", "nothing to change: the cluster is like that already")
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
		p.say("ordered time is %s ahead of this machine's clock: the change's deadline is in ordered time", lead)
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
		return usageError(fmt.Errorf("--out: %d operators have to sign: write the change to a file, and let the others "+
			"run prime change sign", needed))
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
			return nil, usageError(fmt.Errorf("%s: %q is neither a public key, of 64 hexadecimal digits, nor a file with "+
				"such keys", flag, word))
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
			return nil, usageError(fmt.Errorf("%s: %q is not a replica: write it like r3", flag, word))
		}
		ids = append(ids, id)
	}
	return ids, nil
}
