package manage

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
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
		p.unproven = p.running.ProveOperators(p.ctx, p.known, p.trusted)
	}
	p.reportAdopted()
	if p.unproven != nil && p.dryRun {
		p.warn("%v", p.unproven)
	}
}

// compareAgain is compare for an epoch that has begun during the call.
func (p *plan) compareAgain(earlier *runningCluster) {
	now := p.running
	if len(now.differencesFrom(earlier.Cluster, earlier.Operators)) == 0 {
		return
	}
	if p.unproven == nil {
		p.unproven = now.ProveOperators(p.ctx, earlier.Cluster, earlier.Operators)
	}
	p.reportAdopted()
	if p.review == accepted && p.options.Confirm != nil && !now.SignedSince(p.ctx, earlier.Running) {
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
	found, operators := p.running.differencesFrom(p.known, p.trusted), p.running.Operators
	if p.trusted == nil && operators != nil && p.unproven == nil {
		for _, key := range operators.Keys {
			found = append(found, config.Difference{Setting: "operators", To: hex.EncodeToString(key)})
		}
	}
	return found
}

// differencesFrom returns nothing if key rotations or resets explain how the cluster differs from an earlier epoch.
func (c *runningCluster) differencesFrom(known config.Cluster, operators *reconfig.Operators) []config.Difference {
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
	shown := p.public()
	shown.Text = strings.Trim(p.describeAdopted()+"\n"+shown.Text, "\n")
	err := p.ask(question, shown)
	p.review = accepted
	if err != nil {
		p.review = declined
	}
	return err
}

// maySave reports whether the call may write to the operator's directory. If operators.toml cannot be updated,
// cluster.toml stays too, because a later proof of the operators starts at its epoch.
func (p *plan) maySave() bool {
	proven := p.unproven == nil && p.running.Operators != nil
	return !p.dryRun && p.review != declined && (proven || p.trusted == nil)
}

// refresh brings the operator's files up to date if the cluster has changed without them, as when the command that
// changed it was stopped after the decision.
func (p *plan) refresh() {
	now := p.running
	same := now.Operators == nil || p.trusted == nil || sameOperators(now.Operators, p.trusted)
	if p.dryRun || p.known.Epoch == now.Epoch && same {
		return
	}
	saved := p.save(now.Cluster, now.Operators)
	if saved {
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
	if err == nil {
		err = p.keep(c, operators)
	}
	if err != nil {
		p.warn("cannot update the local copy of the configuration: %v", err)
	}
	return err == nil
}
