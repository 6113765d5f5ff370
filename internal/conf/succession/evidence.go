package succession

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Evidence is the untrusted history that accompanies a receipt or backup, in any order.
type Evidence struct {
	Changes []*reconfig.Document
	Rosters Chain
}

// Receipts and backups allow no new fields, so they carry rosters and completions as comments in their cluster.toml,
// which older releases ignore.
const (
	rosterComment     = "# roster "
	completionComment = "# completion "
	// MaxAnnotated is the largest size in bytes of a cluster.toml with these comments. No release reads a larger one.
	MaxAnnotated = 4 << 20
)

// Annotate returns the text of a configuration, followed by the completions and the newest rosters that fit.
func (e Evidence) Annotate(c *config.Cluster) string { return e.AnnotateText(c.Encode(), MaxAnnotated) }

// AnnotateText is Annotate for any text, and for a result of at most limit bytes.
func (e Evidence) AnnotateText(text []byte, limit int) string {
	for _, d := range e.Changes {
		if !d.Completed() {
			continue
		}
		line := fmt.Sprintf("%s%d %x\n", completionComment, d.Change.Epoch, d.Completion())
		if len(text)+len(line) <= limit {
			text = append(text, line...)
		}
	}
	for _, roster := range e.Rosters.Texts(limit - len(text)) {
		text = fmt.Append(text, rosterComment, roster, "\n")
	}
	return string(text)
}

// ReadAnnotations adds the rosters in the result of Annotate to e, and its completions to e's changes.
func (e *Evidence) ReadAnnotations(text string) error {
	completions := map[uint32][]byte{}
	for line := range strings.Lines(text) {
		if roster, ok := strings.CutPrefix(line, rosterComment); ok {
			if err := e.ReadRoster(roster); err != nil {
				return err
			}
		} else if rest, ok := strings.CutPrefix(line, completionComment); ok {
			var epoch uint32
			var completion []byte
			if _, err := fmt.Sscanf(rest, "%d %x\n", &epoch, &completion); err != nil {
				return fmt.Errorf("invalid completion: %w", err)
			}
			completions[epoch] = completion
		}
	}
	for i, d := range e.Changes {
		e.Changes[i] = d.WithCompletion(completions[d.Change.Epoch])
	}
	return nil
}

// Texts returns the newest rosters whose comments fit into limit bytes, ascending and in base64.
func (c Chain) Texts(limit int) (texts []string) {
	newestFirst := func(a, b Signed) int { return cmp.Compare(b.Epoch, a.Epoch) }
	for _, s := range slices.SortedStableFunc(slices.Values(c), newestFirst) {
		text := base64.StdEncoding.EncodeToString(Chain{s}.Encode())
		if limit -= len(rosterComment) + len(text) + 1; limit < 0 {
			break
		}
		texts = append(texts, text)
	}
	slices.Reverse(texts)
	return texts
}

// ReadRoster adds one result of Chain.Texts to e.
func (e *Evidence) ReadRoster(text string) error {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return fmt.Errorf("invalid roster: %w", err)
	}
	s, rest, err := cutSigned(b)
	if err != nil {
		return err
	}
	if len(rest) > 0 {
		return fmt.Errorf("invalid roster: %d bytes follow it", len(rest))
	}
	e.Rosters = append(e.Rosters, s)
	return nil
}

// Covering returns rosters that lead to an epoch from every anchor since the epoch from. It omits those that all
// anchors can skip, so neither added clients nor the rotations of f replicas lengthen the chain. It keeps rollbacks,
// and the rosters around and before a gap, which documents may bridge.
func (l *Ledger) Covering(to uint32) (chain Chain, from uint32) {
	all := l.Range(1, to)
	if len(all) == 0 || all[len(all)-1].Epoch != to {
		from = to
	}
	keep, target := make([]bool, len(all)+1), len(all)-1
	for i := len(all) - 1; i >= 0; i-- {
		reaches := func(k int) bool { // from the epoch before all[i]
			return i > 0 && all[i-1].Epoch+1 == all[i].Epoch && len(all[i-1].ofMembers(all[k].Signatures)) > all[i-1].F
		}
		if reaches(target) && !all[i].rollsBack() {
			keep[target] = true
			continue
		}
		nearest := i
		for nearest <= target && !reaches(nearest) {
			nearest++
		}
		if keep[i] = true; nearest <= target {
			keep[nearest], target = true, nearest
		} else if all[i].Epoch > 1 {
			keep[i+1], target, from = true, i-1, max(from, all[i].Epoch)
		}
	}
	for i, s := range all {
		if keep[i] && len(s.Signatures) > 0 {
			chain = append(chain, s)
		}
	}
	return chain, max(from, 1)
}
