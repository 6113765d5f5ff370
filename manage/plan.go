package manage

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/etcdconf"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/internal/sys/vfs"
)

// plan is a change that is being made, signed or submitted.
type plan struct {
	*call
	kind     change.Kind
	file     string         // the operator's copy of cluster.toml
	dryRun   bool           // nothing is written
	known    config.Cluster // that copy as it was at first
	running  *survey.Running
	next     config.Cluster
	then     *reconfig.Operators // may sign the change after this one
	absent   []int               // replicas that need not vote
	document *reconfig.Document  // nil before it is signed
	final    *Result             // of the call; nil until its last action

	signers  []reconfig.Signer   // nil if the call signs nothing
	trusted  *reconfig.Operators // the operator's operators.toml as it was at first; nil if there was none
	unproven error               // why running.Operators may be neither signed nor saved
	review   review
	earlier  *past // nil until past has read it

	unconfirmed bool // running is the operator's copy, which fewer than f+1 replicas confirm

	migrates bool          // the change sets the application version
	pause    time.Duration // see Plan
	stopping []int         // see Plan

	survivors *Survivors // what a forced reconfiguration may lose

	key       *reconfig.SubmissionKey // of a forced reconfiguration; nil if it has none, or the operator lacks it
	completed bool                    // the survivors have its completion
}

// load reads the operator's copy of the configuration.
func load(file string) (config.Cluster, *reconfig.Operators, error) {
	defer clusterdir.Lock(filepath.Dir(file))()
	return clusterdir.Load(file)
}

// attach is load for a call that contacts the replicas. It puts the operator's own addresses into the call's book.
func (c *call) attach(file string) (config.Cluster, *reconfig.Operators, error) {
	known, operators, err := load(file)
	c.ctx = addressbook.With(c.ctx, addressbook.New(known, nil))
	return known, operators, err
}

// checkProgress is the remedy for an epoch that does not end. Its last checkpoint needs the applications.
const checkProgress = "check with prime status that the replicas and their applications run"

// find asks the replicas for the running configuration, and reports their state and the differences from the
// operator's files. It saves nothing.
func (p *plan) find() (err error) {
	p.file = clusterdir.File(p.options.Dir)
	if p.known, p.trusted, err = p.attach(p.file); err != nil {
		return err
	}
	err = p.findFrom(p.known, p.trusted)
	if err == nil {
		p.compare()
		err = p.ctx.Err()
	}
	return p.stopped(err)
}

// findFrom sets p.running, starting from a configuration that may be outdated.
func (p *plan) findFrom(known config.Cluster, operators *reconfig.Operators) (err error) {
	var running *survey.Running
	start, limit := time.Now(), max(p.timeout(epochTimeout), survey.Timeout)
	for told := false; ; told = true {
		if p.survives() {
			running, err = survey.FindWithin(p.ctx, known, operators, survey.Timeout)
		} else {
			running, err = survey.Find(p.ctx, known, operators)
		}
		if err != nil || !running.Ending() || p.survives() {
			break
		}
		if time.Since(start) > limit {
			return change.Unavailable("a change has been committed, but epoch %d has not begun after %s; %s, and repeat the "+
				"command", running.Epoch+1, limit, checkProgress)
		}
		if !told {
			p.say("a change has been committed; waiting for epoch %d", running.Epoch+1)
		}
		if err = chans.Sleep(p.ctx, statePoll); err != nil {
			break
		}
	}
	if running != nil {
		p.running = running
		p.sayMembers(running)
	}
	if err != nil && p.ctx.Err() == nil && p.survives() {
		err = p.findLeft(known, operators)
	}
	return err
}

// differences is everything that the change would make different.
func (p *plan) differences() []config.Difference {
	next := p.next
	next.BegunBy, next.RotatedFrom = p.running.BegunBy, p.running.RotatedFrom // derived from the rest
	next.FormerF, next.RulesSince, next.Survivors = p.running.FormerF, p.running.RulesSince, p.running.Survivors
	return append(p.running.Differences(next), clusterdir.OperatorDifferences(p.running.Operators, p.then)...)
}

// until is when the signed change ends, for people.
func (p *plan) until() string { return p.document.Change.Until.Local().Format(time.DateTime) }

// describe returns the change as text, one difference per line.
func (p *plan) describe() string {
	var lines []string
	for _, d := range p.differences() {
		lines = append(lines, d.String())
	}
	lines = append(lines, p.remainingRights()...)
	if p.document == nil {
		return strings.Join(lines, "\n")
	}
	if len(p.absent) > 0 {
		lines = append(lines, "without the votes of: "+names(p.absent))
	}
	if s := p.document.Change.Survivors; s != nil {
		lines = append(lines, fmt.Sprint("survivors continue after ordinal: ", s.Ordinal))
		if s.Newest > s.Ordinal {
			lines = append(lines,
				fmt.Sprint("discarded although a survivor executed them: updates up to ordinal ", s.Newest))
		}
	}
	return strings.Join(append(lines, "valid until: "+p.until()), "\n")
}

// show reports the change that is to be signed or submitted.
func (p *plan) show() {
	p.step(StepPlanned, "%s", p.describe())
	resized := len(p.next.Replicas) != len(p.running.Replicas)
	if p.next.Rates() != p.running.Rates() || resized && p.next.Limits.OriginRate != 0 {
		p.say("%s", clusterdir.Throughput(p.next))
	}
	before, after := capacity.Sufficient(p.running.Cluster).Mbits(), capacity.Sufficient(p.next).Mbits()
	if resized && p.next.Limits.OriginRate != 0 && after > before {
		p.say("with %d replicas, these rates need paced uplinks of an estimated %d Mbit/s instead of %d; on slower links, "+
			"lower limits.origin_rate in the same change (docs/operate/capacity.md)", len(p.next.Replicas), after, before)
	}
	if p.next.Rules > max(p.running.Rules, config.ReleaseRules) {
		p.say("rules = %d cannot be undone.", p.next.Rules)
	}
	addsViews := feature.Views.In(p.next.Rules) && !feature.Views.In(p.running.Rules)
	if addsViews && slices.ContainsFunc(p.running.Members, hasSchema) {
		p.say("in an SQL service, Rules.Query will run concurrently with itself, Execute and Advance. If they share " +
			"memory without a lock, first deploy a program that sets sqlite.Rules.SerialQueries " +
			"(docs/operate/upgrade.md).")
	}
}

// public returns a Plan that shares no memory with the change.
func (p *plan) public() Plan {
	out := Plan{Next: cloneCluster(p.next), Operators: cloneOperators(p.then), Differences: p.differences(),
		Text: p.describe(), Absent: slices.Clone(p.absent), Survivors: p.survivors.clone(), Reset: p.resets(),
		Adopted: p.adopted(), Pause: p.pause, Stopping: slices.Clone(p.stopping)}
	if p.document != nil {
		out.Until = p.document.Change.Until
	}
	return out
}

// confirm asks the caller whether to proceed, and then saves the running configuration.
func (p *plan) confirm(question string) error {
	if err := p.needsConfirm(); err != nil {
		return err
	}
	if err := p.present(question); err != nil {
		return p.stopped(err)
	}
	p.refresh()
	return nil
}

// needsConfirm refuses a change that can discard updates if the caller would not see what is lost.
func (p *plan) needsConfirm() error {
	if p.options.Confirm != nil || p.dryRun || (!p.survives() && !p.resets()) {
		return nil
	}
	return errkind.Invalid(errors.New("a forced reconfiguration can discard acknowledged updates; " +
		"set Cluster.Confirm to review the plan"))
}

// resets reports whether the cluster discards its state.
func (p *plan) resets() bool {
	return p.kind == change.Reset || (p.document != nil && p.document.Change.Reset != nil)
}

// result ends a successful call.
func (p *plan) result(outcome Outcome, summary string, left ...string) *Result {
	r := &Result{Plan: p.public(), Outcome: outcome, Summary: summary, Left: left}
	for _, m := range p.running.Members {
		r.Replicas = append(r.Replicas, Replica{ID: m.ID, Err: m.Err, Version: m.State.Version, Epoch: m.State.Epoch,
			Behind: p.running.Behind(m)})
	}
	return r
}

// signAndWrite signs the document, and writes it to the file of Change.Out, if there is one.
func (p *plan) signAndWrite(file string) (_ change.Outcome, err error) {
	if err := signAll(p.document, p.signers); err != nil || file == "" {
		return outcomeOf(err)
	}
	public := file // for new machines
	if p.key == nil {
		err = writeNew(file, p.document.Encode(), 0o644)
	} else {
		public, err = publicCopy(file), p.writeForced(file)
	}
	if err != nil {
		return change.Failed, err
	}
	var left []string
	for _, r := range p.fresh() {
		left = append(left, fmt.Sprintf(
			"r%d is new: copy %s to its machine, run prime join --running there, and start the replica",
			r.ID, public))
	}
	p.final = p.result(OutcomeWritten, fmt.Sprintf("signed and written to %s, valid until %s; nothing has changed yet",
		file, p.until()), append(left, p.nextStep(file))...)
	return change.Deferred, nil
}

// nextStep is what to do with a file that has a signed change.
func (p *plan) nextStep(file string) string {
	words := []string{"prime", "change", "submit", "--dir", shell.Name(p.options.Dir)}
	if p.document.Check(p.running.Cluster, *p.running.Operators) != nil { // others have to sign
		words = []string{"prime", "change", "sign", "--dir", shell.Name(p.options.Dir), "--operator-key", "KEY"}
	} else if p.document.NeedsKey() && p.key == nil {
		private := privateFile(file)
		return fmt.Sprintf("next: this copy lacks the submission key; put it beside the file that --out wrote, as %s, "+
			"and run %s", publicCopy(private), shell.Command(append(words, shell.Name(private))...))
	}
	return "next: " + shell.Command(append(words, shell.Name(file))...)
}

// already ends the call because the cluster runs what it was to run. That may be the work of a call that was
// stopped before it could say what is left to do.
func (p *plan) already(outcome Outcome, text string) *Result {
	p.refresh()
	p.updateNames()
	switch {
	case p.known.Epoch == p.running.Epoch:
		return p.result(outcome, text)
	case p.dryRun:
		return p.result(outcome, text, fmt.Sprintf("%s is from epoch %d; repeat the command without --dry-run to update it",
			p.file, p.known.Epoch))
	default:
		return p.result(outcome, text, p.left()...)
	}
}

// keep writes a new configuration into the operator's directory, and leaves the former one beside it. A replica updates
// its own directory. operators may sign the next change; nil if there are none.
func (p *plan) keep(now config.Cluster, operators *reconfig.Operators) error {
	file := p.file
	dir := filepath.Dir(file)
	if _, err := vfs.Stat(filepath.Join(dir, config.NodeFile)); err == nil {
		return nil
	}
	defer clusterdir.Lock(dir)()
	copied, err := config.LoadCluster(file)
	if err == nil && copied.ID != now.ID { // as after a restore
		err = fmt.Errorf("%s now describes another cluster, and was left unchanged", file)
	}
	if err != nil || copied.Epoch > now.Epoch { // another call has been faster
		return err
	}
	if operators != nil { // first, because only changes since the epoch of cluster.toml can prove them again
		err = fsutil.Replace(filepath.Join(dir, reconfig.OperatorsFile), operators.Encode())
	}
	if err != nil || copied.Epoch == now.Epoch {
		return err
	}
	former, err := fsutil.Read(file)
	if err != nil {
		return err
	}
	book := addressbook.From(p.ctx)
	book.Enter(now, false)
	return errors.Join(fsutil.Replace(fmt.Sprintf("%s.epoch-%d", file, copied.Epoch), former),
		fsutil.Replace(file, book.Rewrite(now.Encode())))
}

// updateNames brings the names of prime-etcd's frontends up to date after a change.
func (p *plan) updateNames() {
	if !p.maySave() {
		return
	}
	defer clusterdir.Lock(filepath.Dir(p.file))()
	if err := etcdconf.UpdateFrontends(filepath.Dir(p.file), p.known, p.next); err != nil {
		p.warn("cannot update the list of frontends: %v", err)
	}
}
