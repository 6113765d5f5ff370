package reconfig

import (
	"crypto/ed25519"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
)

// Reset is how an epoch begins when so many replicas have forgotten what they signed that the one before can
// never go on: without any state. Nobody votes for that, and nothing else changes. See
// docs/adr/0040-resets.md.
type Reset struct {
	Resigned []Resignation // of a quorum of the epoch before, by ascending replica
}

// Resignation is a replica's word that it signs nothing more in an epoch: it has forgotten what it signed
// there. It is true for ever, so that it can be repeated and passed on, by anybody.
type Resignation struct {
	Replica   int
	Signature [ed25519.SignatureSize]byte
	Pledge    PledgeState
}

// resignationText is a Resignation as documents and replicas write it.
type resignationText struct {
	Replica   int         `json:"replica"`
	Signature string      `json:"signature"`
	Pledge    PledgeState `json:"pledge,omitempty"`
}

// resetText is Reset as documents have it.
type resetText struct {
	Resigned []resignationText `json:"resigned"`
}

func (r *Reset) text() *resetText {
	if r == nil {
		return nil
	}
	return &resetText{resignationTexts(r.Resigned)}
}

func (t *resetText) read() (*Reset, error) {
	if t == nil {
		return nil, nil
	}
	resigned, err := readResignations("reset.resigned", t.Resigned)
	return &Reset{resigned}, err
}

func resignationTexts(all []Resignation) []resignationText {
	text := make([]resignationText, len(all))
	for i := range all {
		text[i] = resignationText{all[i].Replica, hex.EncodeToString(all[i].Signature[:]), all[i].Pledge}
	}
	return text
}

func readResignations(field string, text []resignationText) ([]Resignation, error) {
	var all []Resignation
	for i, t := range text {
		sig, err := unhex(element(field, i+1)+".signature", t.Signature, ed25519.SignatureSize)
		if err != nil {
			return nil, err
		}
		all = append(all, Resignation{t.Replica, [ed25519.SignatureSize]byte(sig), t.Pledge})
	}
	return all, nil
}

// domains of what is signed for a reset: by replicas, and by operators.
const (
	domainResigns  = "prime-resigns-v1\x00"
	domainConsents = "prime-consents-to-reset-v1\x00"
)

// ofEpoch is a statement about an epoch. Addresses make no difference to it.
func ofEpoch(domain string, running config.Cluster) []byte {
	digest := running.Digest()
	b := append([]byte(domain), running.ID[:]...)
	return append(binary.LittleEndian.AppendUint32(b, running.Epoch), digest[:]...)
}

// Resign is the resignation of a replica from the running epoch. Nothing may be signed there with the key
// afterwards.
func Resign(key ed25519.PrivateKey, running config.Cluster, replica int) Resignation {
	return NoPledge.Resign(key, running, replica)
}

// valid reports whether the replica has signed the statement of a resignation from the running epoch.
func (r *Resignation) valid(running config.Cluster, statement []byte) bool {
	member, ok := running.Replica(r.Replica)
	return ok && ed25519.Verify(member.PublicKey, statement, r.Signature[:])
}

// AfterReset is the configuration with which a cluster begins anew.
func AfterReset(running config.Cluster) config.Cluster {
	running.Epoch++
	running.Survivors = [32]byte{}
	return running
}

// statement appends what names the reset. Who has resigned makes no difference: replicas hear of that one by
// one.
func (r *Reset) statement(b []byte) []byte {
	if r == nil {
		return b
	}
	return append(b, "reset\x00"...)
}

// checkReset demands that nothing changes, that a quorum has resigned, and what else the cluster's policy
// asks for.
func (d *Document) checkReset(running config.Cluster, operators Operators) error {
	c := &d.Change
	if c.Next.Digest() != AfterReset(running).Digest() {
		return fault("next", "create it again from the running "+config.ClusterFile, "a reset may change only the epoch")
	}
	roll, err := NewRoll(running, operators)
	if err != nil {
		return err
	}
	roll.Hear(Notice{c.Reset.Resigned, d.signatures})
	if _, begins := roll.Begins(); !begins {
		return fault("reset", "check with prime status which replicas still have their state",
			"epoch %d may still continue: %s", running.Epoch, roll.Lacks())
	}
	return nil
}

// Notice is what replicas and operators tell each other about the end of an epoch.
type Notice struct {
	Resigned []Resignation
	Consent  Signatures // of operators who want the cluster to begin anew
}

// Notice is what a reset was begun by.
func (d *Document) Notice() (n Notice) {
	if d.Change.Reset != nil {
		n = Notice{d.Change.Reset.Resigned, d.signatures}
	}
	return n
}

// NoticeText is a Notice as replicas and programs send it.
type NoticeText struct {
	Resigned []resignationText `json:"resigned"`
	Consent  []SignatureText   `json:"consent"`
}

// Text is the notice as it is sent.
func (n Notice) Text() NoticeText { return NoticeText{resignationTexts(n.Resigned), n.Consent.Text()} }

// Read is the inverse of Notice.Text for a notice from an unauthenticated peer. It checks no signature. It refuses a
// notice that names a signer twice, so that Roll.Hear verifies at most one signature of each replica and operator.
func (t NoticeText) Read() (Notice, error) {
	n, err := t.ReadAnswer()
	replicas, operators := map[int]bool{}, map[string]bool{}
	for _, r := range n.Resigned {
		replicas[r.Replica] = true
	}
	for _, s := range n.Consent {
		operators[string(s.operator)] = true
	}
	if err == nil && (len(replicas) < len(n.Resigned) || len(operators) < len(n.Consent)) {
		return Notice{}, errors.New("invalid reset notice: it names a signer twice")
	}
	return n, err
}

// ReadAnswer is Read for a replica's answer, which may be the notice of a stored document with repeated signers.
func (t NoticeText) ReadAnswer() (n Notice, err error) {
	if n.Resigned, err = readResignations("resigned", t.Resigned); err != nil {
		return n, err
	}
	n.Consent, err = ReadSignatures("consent", t.Consent)
	return n, err
}

// Consent is an operator's word that the cluster may begin anew after the running epoch.
func Consent(key ed25519.PrivateKey, running config.Cluster) Notice {
	var n Notice
	n.Consent.Sign(key, ofEpoch(domainConsents, running))
	return n
}

// Roll is what a replica knows of the end of its epoch by a reset. The same rule is run by replicas and by
// the simulator.
type Roll struct {
	running   config.Cluster
	operators Operators
	quorum    int
	hopeless  int // as many cannot be spared
	notice    Notice
	// The statements that replicas and operators sign. Each has the digest of the whole configuration.
	resigns, consents []byte
}

// NewRoll is the roll of an epoch of which nobody has been heard. operators are those of its cluster; there
// may be none.
func NewRoll(running config.Cluster, operators Operators) (*Roll, error) {
	g, err := running.Group()
	if err != nil {
		return nil, err
	}
	if running.Reset == config.ResetForbidden {
		return nil, fault("reset", "create a new cluster with prime init", "this cluster does not allow a reset")
	}
	r := &Roll{running: running, operators: operators, quorum: g.Quorum()}
	r.resigns, r.consents = ofEpoch(domainResigns, running), ofEpoch(domainConsents, running)
	r.hopeless = g.OneCorrect() + g.K()
	return r, nil
}

// Hear adds what is new and true in a notice, whoever it comes from. It reports whether anything was.
func (r *Roll) Hear(n Notice) (news bool) {
	for i := range n.Resigned {
		one := &n.Resigned[i]
		if r.improves(one) && one.valid(r.running, one.Pledge.qualify(r.resigns)) {
			r.notice.Resigned = slices.DeleteFunc(r.notice.Resigned, one.sameReplica)
			r.notice.Resigned = append(r.notice.Resigned, *one)
			news = true
		}
	}
	slices.SortFunc(r.notice.Resigned, func(a, b Resignation) int { return a.Replica - b.Replica })
	for _, s := range n.Consent {
		known := slices.ContainsFunc(r.notice.Consent, func(o signature) bool {
			return o.operator.Equal(s.operator)
		})
		if !known && r.operators.index(s.operator) >= 0 &&
			ed25519.Verify(s.operator, r.consents, s.signature) {
			r.notice.Consent = append(r.notice.Consent, s)
			news = true
		}
	}
	return news
}

func (r *Resignation) sameReplica(other Resignation) bool { return r.Replica == other.Replica }

// improves reports whether a resignation contributes more to a reset than the known one of its replica.
func (r *Roll) improves(one *Resignation) bool {
	known := 0
	if i := slices.IndexFunc(r.notice.Resigned, one.sameReplica); i >= 0 {
		known = r.notice.Resigned[i].Pledge.weight()
	}
	return one.Pledge.weight() > known && (one.Pledge == NoPledge || feature.Rejoining.In(r.running.Rules))
}

// count returns how many replicas have resigned with a pledge in one of the states.
func (r *Roll) count(states ...PledgeState) (n int) {
	for i := range r.notice.Resigned {
		if slices.Contains(states, r.notice.Resigned[i].Pledge) {
			n++
		}
	}
	return n
}

// Withdraws reports whether a replica has to withdraw its pledge, because too few are left for a quorum of pledges.
func (r *Roll) Withdraws() bool {
	return r.allowed() && r.count(NoPledge, PledgeWithdrawn) >= r.hopeless
}

// complete reports whether the resignations prove that the epoch can neither continue nor end by a key rotation.
func (r *Roll) complete() bool {
	return r.count(NoPledge) >= r.quorum || r.count(NoPledge, PledgeWithdrawn) == len(r.running.Replicas)
}

// Notice is all that was heard.
func (r *Roll) Notice() Notice {
	return Notice{slices.Clone(r.notice.Resigned), slices.Clone(r.notice.Consent)}
}

// Resigned reports whether a replica has resigned.
func (r *Roll) Resigned(id int) bool {
	return slices.ContainsFunc(r.notice.Resigned, func(o Resignation) bool { return o.Replica == id })
}

// allowed reports whether the cluster may begin anew, as far as people have a say in that.
func (r *Roll) allowed() bool {
	return r.running.Reset == config.ResetAutomatic ||
		r.operators.Quorum > 0 && len(r.notice.Consent) >= r.operators.Quorum
}

// Hopeless reports whether f+k+1 replicas have resigned. At most f of them lie, so more than k have forgotten
// the epoch, and without the help of liars no quorum is left.
func (r *Roll) Hopeless() bool { return len(r.notice.Resigned) >= r.hopeless }

// GivesUp reports whether a replica that remembers its epoch has to resign as well.
func (r *Roll) GivesUp() bool { return r.allowed() && r.Hopeless() }

// Begins returns the change by which the next epoch begins, as soon as a quorum has resigned: any other
// quorum of this epoch has a correct replica among those, which signs nothing more in it.
func (r *Roll) Begins() (*Document, bool) {
	if !r.allowed() || !r.complete() {
		return nil, false
	}
	n, next := r.Notice(), AfterReset(r.running)
	d := &Document{Change: Change{Cluster: next.ID, Epoch: next.Epoch, Before: r.running.Digest(), Next: next,
		Until: Forever, Reset: &Reset{n.Resigned}}, next: string(next.EncodeSigned()), signatures: n.Consent}
	return d, true
}

// Lacks says what the next epoch waits for, for people.
func (r *Roll) Lacks() string {
	switch have := len(r.notice.Resigned); {
	case have < r.quorum:
		return fmt.Sprintf("%d of the %d required replicas have lost their state", have, r.quorum)
	case !r.allowed():
		return fmt.Sprintf("enough replicas have lost their state, and %d of %d operators have approved the reset (prime "+
			"change --survivors)", len(r.notice.Consent), max(1, r.operators.Quorum))
	case !r.complete():
		return fmt.Sprintf("a key rotation was interrupted, so the reset needs all %d replicas; start the missing "+
			"ones, or create a new cluster if one is lost", len(r.running.Replicas))
	}
	return "nothing"
}

// resetAt is the last epoch that a reset has begun; 0 if none has.
func (c *Chain) resetAt() (epoch uint32) {
	c.mu.Lock()
	epoch = c.gone.Reset
	c.mu.Unlock()
	for _, d := range c.After(0) {
		if d.Change.Reset != nil {
			epoch = d.Change.Epoch
		}
	}
	return epoch
}
