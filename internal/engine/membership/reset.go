package membership

import (
	"fmt"
	"strings"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// What an ephemeral replica does in a cluster that may begin anew (docs/adr/0040-resets.md). If it has run before in
// its epoch, it takes part in nothing, tells the others that it has forgotten that, and hears who else has. The rule by
// which the next epoch begins is reconfig.Roll's.

// Hear adds what somebody says of the end of an epoch by a reset to what is known, and returns all of that. Strangers
// may say anything: only what is signed counts. Step has to follow.
func (m *Member) Hear(epoch uint32, heard reconfig.Notice) (known reconfig.Notice, err error) {
	if epoch == m.cfg.Cluster.Epoch {
		if m.cfg.Roll.Hear(heard) {
			m.hurry() // others may lack it
		}
		return m.cfg.Roll.Notice(), nil
	}
	for _, d := range m.cfg.Changes.After(epoch) {
		if d.Change.Epoch == epoch+1 {
			return d.Notice(), nil
		}
	}
	return heard, fmt.Errorf("r%d is in epoch %d", m.cfg.Self, m.cfg.Cluster.Epoch)
}

// resets tells the others of replicas that have forgotten the epoch, and finds out whether this one has to end for
// that. What begins the next epoch is durable then.
func (m *Member) resets() {
	roll, resigned := m.cfg.Roll, m.self.Forgetful
	holds := m.pledge.State == reconfig.PledgeHeld
	if holds && resigned && roll.Withdraws() {
		m.setPledge(reconfig.PledgeWithdrawn, m.pledge.Change)
	}
	if d, begins := roll.Begins(); begins {
		m.out.Reset = m.cfg.Changes.Begin(d) == nil
	} else {
		m.out.Reset = !resigned && roll.GivesUp() && (!holds || roll.Withdraws())
	}
	if m.out.Reset || !resigned && !m.tracker.isolated() {
		return
	}
	for _, p := range m.others {
		m.ask(Question{Topic: AskReset, To: p, Epoch: m.cfg.Cluster.Epoch})
	}
	if resigned && (!m.cfg.Rejoins || roll.Hopeless()) {
		m.out.State, m.out.Why = Resetting, m.resetLacks()
	}
}

// resetLacks says what the next epoch waits for.
func (m *Member) resetLacks() string {
	var rest []string
	for _, r := range m.cfg.Cluster.Replicas {
		if !m.cfg.Roll.Resigned(r.ID) {
			rest = append(rest, fmt.Sprintf("r%d", r.ID))
		}
	}
	text := fmt.Sprintf("it has lost its state of epoch %d and is waiting for a cluster reset: %s",
		m.cfg.Cluster.Epoch, m.cfg.Roll.Lacks())
	if len(rest) > 0 {
		text += "; not known to have lost state: " + strings.Join(rest, " ")
	}
	return text
}
