package membership

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/clock"
)

// A replica that has forgotten what it signed gets a new key in the next epoch, which begins for that reason
// (docs/adr/0034-renewals.md). It announces its new key, gathers the votes of a quorum of the others, has them submit
// the decision, and follows them into the next epoch, where it gets their state as every new member does.

// VoteLife is how long a vote is kept while others are missing. It shows that its replica could end the epoch when it
// was cast, and no longer than that.
const VoteLife = time.Minute

// rekeying is a replica on its way to a new key.
type rekeying struct {
	renewal  *reconfig.Document // that gives it the key; nil: its owner has not made that yet
	failed   error              // why the owner could not
	votes    []reconfig.Vote
	expires  clock.Instant // when the first of the votes is too old
	decision []byte        // of a quorum
}

// Announced brings the change that gives the replica its new key, for which the owner was asked, or why there is none.
func (m *Member) Announced(d *reconfig.Document, err error) { m.renewal, m.failed = d, err }

// rekeys gets the replica a new key.
func (m *Member) rekeys() {
	m.out.State = Rekeying
	operators, ok := m.operators()
	if m.renewal != nil && ok && !bytes.Equal(operators.Encode(), m.renewal.Change.Operators.Encode()) {
		m.rekeying = rekeying{} // those who said so first did not know better
	}
	if m.renewal == nil {
		if !ok {
			m.out.Why = "too few peers respond"
			return
		}
		m.out.Announce = &operators
		m.out.Why = "it is signing a new session key with its identity key, which may need the key's device"
		if m.failed != nil {
			m.out.Why = m.failed.Error()
		}
		return
	}
	if m.decision == nil {
		missing := m.collect()
		if len(m.votes) < m.group.Quorum() {
			m.out.Why = missing
			return
		}
		d, err := reconfig.NewDecision(m.cfg.Cluster, m.renewal, m.votes)
		if err != nil {
			m.out.Why = err.Error()
			return
		}
		m.decision = d.Payload()
	}
	m.out.Why = "its new key is certified, and the next epoch begins with it"
	for _, p := range m.others { // the first ones may be compromised, and keep it to themselves
		m.ask(Question{Topic: AskDecision, To: p, Change: m.renewal.Digest()})
	}
}

// collect asks those for their votes that have not voted, and says who has not, and why.
func (m *Member) collect() string {
	if len(m.votes) == 0 || m.now > m.expires {
		m.votes, m.expires = nil, m.now.Add(VoteLife)
	}
	var why []string
	able := len(m.others)
	unreachable := 0 // a peer that has lost its session key cannot authenticate, so it is among them
	for _, p := range m.others {
		if slices.ContainsFunc(m.votes, func(v reconfig.Vote) bool { return v.Replica == p.ID }) {
			continue
		}
		if r := m.report(p); r != nil && r.Doing == string(Rekeying) { // it cannot vote before it has a key itself
			able--
			why = append(why, fmt.Sprintf("r%d: it is also waiting for a new key", p.ID))
			continue
		}
		if m.refusal(Question{Topic: AskReport, To: p}) != nil {
			unreachable++
		}
		q := Question{Topic: AskVote, To: p, Change: m.renewal.Digest()}
		a, err := m.ask(q), m.refusal(q)
		if a != nil {
			if err = a.Vote.Check(m.cfg.Cluster, m.renewal); err == nil && a.Vote.Replica != p.ID {
				err = fmt.Errorf("the vote is from r%d", a.Vote.Replica)
			}
			if err == nil {
				m.votes = append(m.votes, a.Vote)
				continue
			}
		}
		if err != nil {
			why = append(why, fmt.Sprintf("r%d: %v", p.ID, err))
		}
	}
	said := fmt.Sprintf("%d of the %d required peers have certified its new key", len(m.votes), m.group.Quorum())
	said = strings.Join(append([]string{said}, why...), "; ")
	if able < m.group.Quorum() && m.cfg.Rejoins && m.cfg.Roll == nil {
		return "too many replicas have lost their state for any of them to get a new key. If some still have it, force a " +
			`reconfiguration with prime change --survivors. Otherwise add reset = "automatic" to each replica's ` +
			"cluster.toml, above [limits], and restart them with an empty state. " + said
	}
	if able < m.group.Quorum() && m.cfg.Roll == nil {
		return "too many replicas have lost their state, or the end of their write-ahead logs, for any of them to get a " +
			"new key. Restore the missing files and restart the replicas; if the files are lost, force a reconfiguration " +
			`with prime change --survivors (see "Recover from quorum loss" in docs/operate/recover-cluster.md). ` + said
	}
	if able-unreachable < m.group.Quorum() && m.cfg.Roll == nil {
		return said + "; start the missing peers, or, if they have lost their data too, " + reconfig.QuorumLossRemedy
	}
	return said
}

// operators are who may sign changes of the cluster, as its folder says, or f+1 others; false if too few say so. One
// who knows none may have lost his folder, too. So the cluster has none only if no f+1 others know the same.
func (m *Member) operators() (o reconfig.Operators, ok bool) {
	o, err := m.cfg.Operators()
	if err == nil {
		return o, true
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return o, false
	}
	known, none := map[string]*reconfig.Operators{}, 0
	text, ok := agree(m.observer, &m.cfg.Cluster, func(p Peer) (string, bool) {
		r := m.report(p)
		if r != nil && r.Operators == nil {
			none++
		}
		if r == nil || r.Operators == nil {
			return "", false
		}
		text := string(r.Operators.Encode())
		known[text] = r.Operators
		return text, true
	})
	if ok {
		return *known[text], true
	}
	return reconfig.Operators{}, none > m.group.F()
}
