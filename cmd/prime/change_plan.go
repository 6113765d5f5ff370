package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
)

// plan is a change that is being made, signed or submitted.
type plan struct {
	changeFlags
	g        *globals
	looks    bool           // it only shows what would change, and writes nothing
	known    config.Cluster // the operator's copy of cluster.toml, as it was at first
	copied   uint32         // epoch of that copy now
	running  *runningCluster
	next     config.Cluster
	then     *reconfig.Operators // who may sign the change after this one
	document *reconfig.Document  // nil before it is signed

	emergency bool           // too few replicas are left to decide it
	survivors *survivorsView // then: what may be missing, as far as that is known here
}

// changeView is the result of prime change as scripts see it.
type changeView struct {
	Outcome     string              `json:"outcome"` // unchanged, planned, written, signed or running
	Epoch       uint32              `json:"epoch"`   // that the change begins, or that runs if there is nothing to change
	Digest      string              `json:"digest"`  // of that epoch's configuration
	Differences []config.Difference `json:"differences"`
	Replicas    []memberView        `json:"replicas"` // of the epoch before
	Left        []string            `json:"left"`     // what is left to do
	Survivors   *survivorsView      `json:"survivors,omitempty"`
}

// memberView is a replica as it has answered.
type memberView struct {
	ID      int    `json:"id"`
	Away    string `json:"away,omitempty"` // why it does not answer
	Version string `json:"version,omitempty"`
	Epoch   uint32 `json:"epoch,omitempty"`
	Behind  uint64 `json:"behind"` // ordinals
}

// clusterFile is the operator's copy of cluster.toml.
func (c changeFlags) clusterFile() string {
	if info, err := os.Stat(c.Dir); err == nil && !info.IsDir() {
		return c.Dir
	}
	return filepath.Join(c.Dir, config.ClusterFile)
}

// prepare reads the operator's key, and finds out whether there is anybody to ask, before the replicas have any work.
func (c askFlags) prepare(g *globals, file string) (ed25519.PrivateKey, error) {
	if file == "" {
		return nil, usageError(errors.New("--operator-key: your operator private key is required, except with --dry-run"))
	}
	key, err := config.ReadKey(file)
	if err != nil {
		return nil, err
	}
	return key, c.mayAsk(g)
}

// mayAsk refuses to go on without --yes where nobody can be asked.
func (c askFlags) mayAsk(g *globals) error {
	if file, ok := g.in.(*os.File); c.Yes || ok && term.IsTerminal(int(file.Fd())) {
		return nil
	}
	return usageError(errors.New("--yes: cannot ask for confirmation without a terminal; add --yes to proceed"))
}

// confirm asks at the terminal.
func (c askFlags) confirm(g *globals, question string) error {
	if c.Yes {
		return nil
	}
	fmt.Fprintf(g.err, "%s [y/N] ", question)
	yes, err := answered(g.ctx, g.in)
	switch {
	case err != nil:
		fmt.Fprintln(g.err) // the cursor is behind the question
		return errStopped
	case !yes:
		return errors.New("not confirmed: nothing has changed")
	}
	return nil
}

var errStopped = errors.New("interrupted before the change was committed: nothing has changed")

// answered reads yes or no.
func answered(ctx context.Context, in io.Reader) (bool, error) {
	lines := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(in).ReadString('\n') // an end is a no
		lines <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case line := <-lines:
		return line == "y" || line == "yes", nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// find asks the replicas what runs, and shows what they say.
func (p *plan) find() error {
	file := p.clusterFile()
	known, err := config.LoadCluster(file)
	if err != nil {
		return err
	}
	p.known, p.copied = known, known.Epoch
	operators, err := readOperatorsOf(file)
	if err != nil {
		return err
	}
	for told := false; ; told = true {
		p.running, err = find(p.g.ctx, known, operators)
		if err != nil || !p.running.ending() || p.survives() {
			break
		}
		if !told {
			fmt.Fprintf(p.g.err, "another change has been committed; waiting for epoch %d\n", p.running.Epoch+1)
		}
		if err = pause(p.g.ctx, statePoll); err != nil {
			break
		}
	}
	if p.running != nil {
		p.running.print(p.g.err)
	}
	if err != nil && p.g.ctx.Err() == nil && p.survives() {
		err = p.findLeft(known, operators)
	}
	if err == nil {
		p.refresh(operators)
	}
	return p.stopped(notDecided, err)
}

// refresh brings the operator's copy of the configuration up to date if the cluster has changed without it, as when the
// command that changed it was stopped after the decision. operators are those of the copy; nil if it has none.
func (p *plan) refresh(operators *reconfig.Operators) {
	now := p.running.operators
	same := now == nil || operators == nil || bytes.Equal(now.Encode(), operators.Encode())
	if p.looks || p.copied == p.running.Epoch && same {
		return
	}
	file, err := p.keep(p.running.Cluster, now)
	if err != nil {
		p.say("prime: cannot update the local copy of the configuration: %v", err)
		return
	}
	p.say("updated %s to epoch %d", file, p.running.Epoch)
}

// differences is everything that the change would make different.
func (p *plan) differences() []config.Difference {
	return append(p.running.Differences(p.next), operatorDifferences(p.running.operators, p.then)...)
}

// show prints to people what they are to sign or to submit.
func (p *plan) show() {
	if p.JSON {
		return
	}
	for _, d := range p.differences() {
		fmt.Fprintln(p.g.out, d)
	}
	if p.document == nil {
		return
	}
	if absent := p.document.Change.Absent; len(absent) > 0 {
		fmt.Fprintln(p.g.out, "without the votes of:", strings.Join(names(absent), " "))
	}
	if s := p.document.Change.Survivors; s != nil {
		fmt.Fprintln(p.g.out, "survivors continue after ordinal:", s.Ordinal)
		if s.Newest > s.Ordinal {
			fmt.Fprintln(p.g.out, "discarded although a survivor executed them: updates up to ordinal", s.Newest)
		}
	}
	fmt.Fprintln(p.g.out, "valid until:", p.until())
}

// until is when the signed change ends, for people.
func (p *plan) until() string { return p.document.Change.Until.Local().Format(time.DateTime) }

// result ends the command: text is for people.
func (p *plan) result(outcome, text string, left ...string) error {
	if !p.JSON {
		fmt.Fprintln(p.g.out, text)
		for _, line := range left {
			fmt.Fprintln(p.g.out, line)
		}
		return nil
	}
	digest := p.next.Digest()
	view := changeView{Outcome: outcome, Epoch: p.next.Epoch, Digest: hex.EncodeToString(digest[:]),
		Differences: append([]config.Difference{}, p.differences()...), Left: append([]string{}, left...),
		Survivors: p.survivors}
	for _, m := range p.running.members {
		v := memberView{ID: m.ID, Version: m.state.Version, Epoch: m.state.Epoch, Behind: p.running.behind(m)}
		if m.err != nil {
			v.Away = m.err.Error()
		}
		view.Replicas = append(view.Replicas, v)
	}
	return p.g.printJSON(view)
}

// stopped says what an interrupt has left behind; other errors stay as they are.
func (p *plan) stopped(at changeStage, err error) error {
	if err == nil || p.g.ctx.Err() == nil {
		return err
	}
	switch at {
	case notDecided:
		return errStopped
	case beingDecided:
		return errors.New(
			"interrupted while the change was being committed; run prime change --dry-run to see whether it took effect")
	}
	return errors.New("interrupted after the change was committed: the cluster applies it automatically; " +
		"repeat the command to list the remaining steps and update your cluster.toml")
}

// write writes the signed change to a new file.
func (p *plan) write(file string) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return usageError(fmt.Errorf("--out: %s already exists and was not modified; choose another name", file))
	}
	if err != nil {
		return err
	}
	_, err = f.Write(p.document.Encode())
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(file))
	}
	var left []string
	for _, r := range p.running.fresh(p.next) {
		left = append(left, fmt.Sprintf(
			"r%d is new: copy %s to its machine, and run prime join --running there, which prints the start command",
			r.ID, file))
	}
	return p.result("written", fmt.Sprintf("signed and written to %s, valid until %s; nothing has changed yet",
		file, p.until()), append(left, p.nextStep(file))...)
}

// nextStep is what to do with a file that has a signed change.
func (p *plan) nextStep(file string) string {
	words := []string{"prime", "change", "submit", "--dir", shell.Name(p.Dir)}
	if p.document.Check(p.running.Cluster, *p.running.operators) != nil { // others have to sign
		words = []string{"prime", "change", "sign", "--dir", shell.Name(p.Dir), "--operator-key", "KEY"}
	}
	return "next: " + shell.Command(append(words, shell.Name(file))...)
}

// submit has the change decided and waits for the next epoch.
func (p *plan) submit(voters []member, limit time.Duration) error {
	c := &transition{runningCluster: p.running, g: p.g, document: p.document, voters: voters}
	if err := c.submit(limit); err != nil {
		return p.stopped(c.stage, err)
	}
	file, err := p.keep(p.next, p.then)
	if err != nil {
		p.say("prime: cannot update the local copy of the configuration: %v", err)
	}
	if err := p.forgetRevoked(); err != nil {
		p.say("prime: cannot update the list of frontends: %v", err)
	}
	return p.result("running", fmt.Sprintf("epoch %d is running", p.next.Epoch), p.left(file)...)
}

// already ends the command because the cluster runs what it was to run. That may be the work of a command that was
// stopped before it could say what is left to do.
func (p *plan) already(outcome, text string) error {
	switch file := p.clusterFile(); {
	case p.known.Epoch == p.running.Epoch:
		return p.result(outcome, text)
	case p.looks:
		return p.result(outcome, text, fmt.Sprintf("%s is from epoch %d; repeat the command without --dry-run to update it",
			file, p.known.Epoch))
	default:
		return p.result(outcome, text, p.left(file)...)
	}
}

// keep writes a new configuration into the operator's folder, and leaves the former one beside it. The folder of a
// replica is left to that. operators are those who may sign the next change; nil if there are none.
func (p *plan) keep(now config.Cluster, operators *reconfig.Operators) (file string, err error) {
	file = p.clusterFile()
	folder := filepath.Dir(file)
	if _, err := os.Stat(filepath.Join(folder, config.NodeFile)); err == nil {
		return file, nil
	}
	if p.copied != now.Epoch {
		former, err := fsutil.Read(file)
		if err != nil {
			return file, err
		}
		if err := errors.Join(fsutil.Replace(fmt.Sprintf("%s.epoch-%d", file, p.copied), former),
			fsutil.Replace(file, now.Encode())); err != nil {
			return file, err
		}
		p.copied = now.Epoch
	}
	if operators == nil {
		return file, nil
	}
	// Last: where only these are old, what runs says who they are.
	return file, fsutil.Replace(filepath.Join(folder, reconfig.OperatorsFile), operators.Encode())
}
