package datadir

import (
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/feature"
)

// Up to release 3, a durable replica that was opened with its own transport executed updates by another rule than all
// other durable replicas: it took no update for a reconfiguration certificate or a filler. Its log does not record
// that, so a file beside the log does (docs/adr/0027-one-host-for-node-and-simulator.md). Earlier releases ignore the
// file.

const (
	// standardRule is the name of the execution rule of all current replicas.
	standardRule = "standard"
	// firstStep is the number of the first record of a log that can contain a step.
	firstStep = 2
)

// loggedRule is the content of the rule file.
type loggedRule struct {
	Rule string `json:"execution_rule"`
	From uint64 `json:"from_record"` // steps in earlier records follow the legacy rule
}

// RecordRule returns the number of the first record of the log that follows the standard execution rule, and makes it
// durable before the log gets another step. next is the number of the log's next record. The plan decides only if no
// earlier start has recorded the rule.
func (d *Dir) RecordRule(c *config.Cluster, p membership.Plan, next uint64) (from uint64, err error) {
	if feature.OneExecutionRule.In(c.Rules) {
		return firstStep, nil
	}
	recorded, err := d.rule(c.Epoch)
	switch {
	case err != nil:
		return 0, err
	case recorded != loggedRule{}:
		from = min(recorded.From, next) // the log may have been replaced by a new one, or have lost its unsynced end
	case p.LegacyRule:
		from = next
	}
	want := loggedRule{Rule: standardRule, From: max(from, firstStep)}
	if p.Role == membership.Salvages || recorded == want { // nothing is appended to a damaged log
		return want.From, nil
	}
	if err := d.encode(logName(c.Epoch)+ruleSuffix, want); err != nil {
		return 0, fmt.Errorf("cannot record the execution rule of the log: %w", err)
	}
	return want.From, nil
}

// rule returns the recorded rule of an epoch's log; zero if there is none.
func (d *Dir) rule(epoch uint32) (r loggedRule, err error) {
	name := logName(epoch) + ruleSuffix
	exists, err := d.decode(name, &r)
	if exists && err == nil && (r.Rule != standardRule || r.From < firstStep) {
		err = fmt.Errorf("unknown rule %.40q from record %d", r.Rule, r.From)
	}
	if err != nil {
		return loggedRule{}, d.damaged(name, err)
	}
	return r, nil
}
