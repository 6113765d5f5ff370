package manage

import (
	"cmp"
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/sys/vfs"
)

// An operator signs a whole configuration, of which the replicas supply all but the edits. An attacker with retired
// session keys can impersonate them, so the operator reviews that part too, before it is signed or saved.

// review is the caller's decision about the running configuration.
type review int

const (
	unreviewed review = iota // also after a new difference that no operator has signed
	accepted
	declined
)

// compare verifies the running operators, and reports the differences from the operator's files.
func (p *plan) compare() {
	if p.trusted != nil || !p.signsAlone() {
		p.unproven = p.running.ProveOperatorsAfter(p.ctx, p.known, p.knownOperators(), p.earlierSeries)
	}
	p.reportAdopted()
	if p.unproven != nil && p.dryRun {
		p.warn("%v", p.unproven)
	}
}

// knownOperators returns those of operators.toml. Without that file, they are those that the digest of cluster.toml
// covers, or else the call's own keys. The result is nil if there are none.
func (p *plan) knownOperators() *reconfig.Operators {
	if p.trusted != nil {
		return p.trusted
	}
	named := p.running.OperatorsOf(p.ctx, p.known)
	if named != nil || len(p.signers) == 0 || p.running.Epoch == 1 {
		return named
	}
	return &reconfig.Operators{Quorum: len(p.signers), Keys: p.ownKeys()}
}

func (p *plan) ownKeys() (keys []ed25519.PublicKey) {
	for _, s := range p.signers {
		keys = append(keys, s.Public)
	}
	return keys
}

// earlierSeries returns the last epoch in which the operator's former files show another series than cluster.toml, or
// 0. A series never returns, so a change from before that epoch is a replay, even if a false rotated_from was saved.
func (p *plan) earlierSeries() (last uint32) {
	dir, series := filepath.Dir(p.file), reconfig.SeriesOf(&p.known)
	entries, _ := vfs.ReadDir(dir) // the former files are optional
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), filepath.Base(p.file)+".epoch-") {
			continue
		}
		c, err := config.LoadCluster(filepath.Join(dir, e.Name()))
		if err == nil && c.ID == p.known.ID && c.Epoch < p.known.Epoch && reconfig.SeriesOf(&c) != series {
			last = max(last, c.Epoch)
		}
	}
	return last
}

// epochHasOperators reports whether the reported operators are those of the reported epoch, even if that is over. A
// change that survives key rotations needs this, or it could reinstate an operator from an outdated operators.toml.
// Any other change is valid only while the keys that reported the operators are current.
func (p *plan) epochHasOperators() bool {
	return p.running.Epoch == 1 || p.signsAlone() || p.running.BeganWithOperators(p.ctx, p.ownKeys())
}

// maySignFile is maySign for a change file. The file supplies its own operators, so the call needs no operators.toml.
// It lists them all if the differences could hide one.
func (p *plan) maySignFile() error {
	if err := maySign(p.running.Operators, p.signers); err != nil {
		return err
	}
	if p.unproven != nil && (p.trusted != nil || p.running.NamesOperators() && !p.epochHasOperators()) {
		return p.unproven
	}
	if p.unproven != nil || p.document.Change.Series != [32]byte{} && !p.epochHasOperators() {
		p.warn("cannot verify the current operators; check those of this change: %d of %x", p.then.Quorum, p.then.Keys)
	}
	return nil
}

// compareAgain is compare for an epoch that has begun during the call.
func (p *plan) compareAgain(earlier *survey.Running) {
	now := p.running
	if len(differencesFrom(now, earlier.Cluster, earlier.Operators)) == 0 {
		return
	}
	if p.unproven == nil {
		p.unproven = now.ProveOperators(p.ctx, earlier.Cluster, earlier.Operators)
	}
	p.reportAdopted()
	if p.review == accepted && !now.SignedSince(p.ctx, earlier) {
		p.review = unreviewed
	}
}

// signsAlone reports whether the running operators are all required, and are all among the signers. Such a list needs
// no other proof, because it gives no power to another key.
func (p *plan) signsAlone() bool {
	o := p.running.Operators
	if o == nil || o.Validate() != nil {
		return false
	}
	for _, key := range o.Keys {
		if !slices.ContainsFunc(p.signers, func(s reconfig.Signer) bool { return s.Public.Equal(key) }) {
			return false
		}
	}
	return o.Quorum == len(o.Keys)
}

// maySign refuses signers that are not operators, and operators that are unproven.
func (p *plan) maySign() error { return cmp.Or(maySign(p.running.Operators, p.signers), p.unproven) }

// adopted returns the differences between the operator's files and the running cluster.
func (p *plan) adopted() []config.Difference {
	found, operators := differencesFrom(p.running, p.known, p.trusted), p.running.Operators
	if p.trusted == nil && operators != nil && p.unproven == nil {
		for _, key := range operators.Keys {
			found = append(found, config.Difference{Setting: "operators", To: hex.EncodeToString(key)})
		}
	}
	return found
}

// differencesFrom returns nothing if key rotations or resets explain how the cluster differs from an earlier epoch.
func differencesFrom(c *survey.Running, known config.Cluster, operators *reconfig.Operators) []config.Difference {
	found := append(clusterdir.Differences(known, c.Cluster), clusterdir.OperatorDifferences(operators, c.Operators)...)
	// The series decides which signed changes count as later ones, so a new one must not be saved unnoticed.
	was, is := reconfig.SeriesOf(&known), reconfig.SeriesOf(&c.Cluster)
	if len(found) > 0 || was == is || known.Reset != config.ResetForbidden {
		return found
	}
	return []config.Difference{{Setting: "rotated_from", From: hex.EncodeToString(was[:]), To: hex.EncodeToString(is[:])}}
}

// describeAdopted returns the differences as text, which is empty if there are none.
func (p *plan) describeAdopted() string {
	var text strings.Builder
	for i, d := range p.adopted() {
		if i == 0 {
			fmt.Fprintf(&text, "the running cluster differs from your files (%s, epoch %d); check that operators made "+
				"these changes:", p.file, p.known.Epoch)
		}
		fmt.Fprintf(&text, "\n  %s", d)
	}
	return text.String()
}

func (p *plan) reportAdopted() {
	if text := p.describeAdopted(); text != "" {
		p.warn("%s", text)
	}
}

// present has the caller confirm the plan together with the differences, and records the decision.
func (p *plan) present(question string) error {
	unsigned := p.checkUnattended()
	if unsigned != nil && len(p.signers) > 0 {
		p.review = declined
		return unsigned
	}
	shown := p.public()
	shown.Text = strings.Trim(p.describeAdopted()+"\n"+shown.Text, "\n")
	err := p.ask(question, shown)
	p.review = accepted
	if err != nil || unsigned != nil {
		p.review = declined
	}
	if err == nil && unsigned != nil {
		p.warn("%s is not updated: %v", p.file, unsigned)
	}
	return err
}

// checkUnattended refuses differences that neither a person reviews nor known operators have signed.
func (p *plan) checkUnattended() error {
	if p.options.Confirm != nil && !p.options.Unattended || p.running.Matches(p.known) {
		return nil
	}
	return p.running.ProveConfiguration(p.ctx, p.known, p.knownOperators(), p.earlierSeries())
}

// maySave reports whether the call may write to the operator's directory. If operators.toml cannot be updated,
// cluster.toml stays too, because a later proof of the operators starts at its epoch, or at its BegunBy.
func (p *plan) maySave() bool {
	proven := p.unproven == nil && p.running.Operators != nil
	return !p.dryRun && p.review != declined && (proven || p.trusted == nil && p.running.BegunBy == [32]byte{})
}

// refresh brings the operator's files up to date if the cluster has changed without them, as when the command that
// changed it was stopped after the decision.
func (p *plan) refresh() {
	now := p.running
	same := now.Operators == nil || p.trusted == nil || change.SameOperators(now.Operators, p.trusted)
	if p.dryRun || p.known.Epoch == now.Epoch && same {
		return
	}
	if p.save(now.Cluster, now.Operators) {
		p.say("updated %s to epoch %d", p.file, now.Epoch)
	}
}

// save writes the running configuration, or the result of the change, into the operator's files, and reports whether
// it did. It first asks the caller about differences that no confirmation has covered.
func (p *plan) save(c config.Cluster, operators *reconfig.Operators) bool {
	if p.unproven != nil {
		p.warn("%s was not updated: %v", reconfig.OperatorsFile, p.unproven)
		operators = nil
	}
	if !p.maySave() {
		return false
	}
	var err error
	if p.review == unreviewed && len(p.adopted()) > 0 {
		err = p.present("save these differences in your files?")
	}
	if err == nil && p.review == declined {
		return false
	}
	if err == nil {
		err = p.keep(c, operators)
	}
	if err != nil {
		p.warn("cannot update the local copy of the configuration: %v", err)
	}
	return err == nil
}
