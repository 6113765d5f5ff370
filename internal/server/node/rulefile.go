package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Up to release 3, a durable replica that was opened with its own transport executed updates by another rule than all
// other durable replicas: it took no update for a reconfiguration certificate or a filler. Its log does not record
// that, so a file beside the log does (docs/adr/0053-one-constructor.md). Earlier releases ignore the file.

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

// ruleFile returns the name of the file that records the execution rule of an epoch's log.
func ruleFile(epoch uint32) string {
	dir, _ := logOf(epoch)
	return dir + ".rule"
}

// recordRule returns the number of the first record of the log that follows the standard execution rule, and makes it
// durable before the log gets another step. next is the number of the log's next record. The options decide only if no
// earlier start has recorded the rule.
func (n *Node) recordRule(next uint64, o Options) (from uint64, err error) {
	if feature.OneExecutionRule.In(n.shared.Rules().Number) {
		return firstStep, nil
	}
	recorded, err := readRule(filepath.Join(n.cfg.Dir, ruleFile(n.epoch)))
	switch {
	case err != nil:
		return 0, err
	case recorded != nil:
		from = min(recorded.From, next) // the log may have been replaced by a new one, or have lost its unsynced end
	case o.OwnTransport:
		from = next
	}
	want := loggedRule{Rule: standardRule, From: max(from, firstStep)}
	if o.Remains || recorded != nil && *recorded == want { // nothing is appended to a damaged log
		return want.From, nil
	}
	text, err := json.Marshal(want)
	if err == nil {
		err = n.folder.Write(ruleFile(n.epoch), append(text, '\n'))
	}
	if err != nil {
		return 0, fmt.Errorf("cannot record the execution rule of the log: %w", err)
	}
	return want.From, nil
}

// readRule reads a rule file; nil if there is none.
func readRule(path string) (*loggedRule, error) {
	text, err := vfs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	r := &loggedRule{}
	if err == nil {
		err = json.Unmarshal(text, r)
	}
	if err == nil && (r.Rule != standardRule || r.From < firstStep) {
		err = fmt.Errorf("unknown rule %.40q from record %d", r.Rule, r.From)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the execution rule of the log from %s: %w; restore the file from a copy of the "+
			"data directory, or run prime recover", path, err)
	}
	return r, nil
}
