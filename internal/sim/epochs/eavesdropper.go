package epochs

import (
	"crypto/ed25519"
	"slices"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// eavesdropper keeps old messages and every former session key. No later epoch may accept anything from it.
type eavesdropper struct {
	heard  []*overheard
	proof  []byte                 // the identity key's last response to a challenge
	wanted *reconfig.Document     // the key rotation of that response
	before map[*machine]formerKey // from each machine's previous rotation
}

// formerKey is an earlier session key with its certificate.
type formerKey struct {
	session ed25519.PublicKey
	by      []byte
}

// overheard is a message that a correct replica has signed.
type overheard struct {
	by  *replica
	env *wire.Envelope
}

// maxHeard limits the messages that the eavesdropper keeps.
const maxHeard = 64

// record keeps the last messages of each kind.
func (p *eavesdropper) record(r *replica, env *wire.Envelope) {
	if env.Proof.Count == 0 || r.machine.Byzantine() {
		return // an unsigned message is valid only on its link
	}
	sameKind := func(o *overheard) bool { return o.env.Kind == env.Kind }
	if count(p.heard, sameKind) >= 4 {
		oldest := slices.IndexFunc(p.heard, sameKind)
		p.heard = slices.Delete(p.heard, oldest, oldest+1)
	}
	if len(p.heard) < maxHeard {
		p.heard = append(p.heard, &overheard{r, env})
	}
}

// attack tries all attacks in an epoch in which a machine has a new key.
func (p *eavesdropper) attack(s *simulation, e *epoch, m *machine) {
	for _, o := range p.heard {
		if o.by.epoch != e && e.Accepts(o.env.Sender, o.env) {
			s.Fatalf("an old message of %s is accepted in epoch %d", o.by, e.Cluster.Epoch)
		}
	}
	for _, key := range m.keys {
		if !key.Equal(m.keyIn(e)) {
			p.useFormerKey(s, e, m, key)
		}
	}
	p.replayCertificates(s, e, m)
	p.mixVotes(s, e)
	p.takeOtherKey(s, e)
}

// useFormerKey signs a message and a vote with a former session key.
func (p *eavesdropper) useFormerKey(s *simulation, e *epoch, m *machine, key ed25519.PrivateKey) {
	c, id := &e.Cluster, e.id(m)
	members := sign.Membership{Cluster: c.ID, Config: c.Digest(), Group: e.Group, Epoch: c.Epoch, Plain: e.Wire.Plain,
		Incarnations: slices.Repeat([]uint32{1}, e.Group.N())}
	for _, member := range c.Replicas {
		members.Replicas = append(members.Replicas, member.PublicKey)
	}
	members.Replicas[id.Index()] = key.Public().(ed25519.PublicKey)
	keyring := must(sign.NewKeyring(members))
	signer := must(sign.NewSigner(keyring, kernel.Checksum{}, id, key))
	env := wire.NewEnvelope(keyring.Header(id), signer.Complete(&wire.NewLeader{View: 2}))
	signer.Sign([]*wire.Envelope{env})
	if e.Accepts(id, env) {
		s.Fatalf("a signature of %s of epoch %d with a former key is accepted", id, e.Cluster.Epoch)
	}
	if reconfig.NewVote(key, e.Cluster, int(id), e.document).Check(e.Cluster, e.document) == nil {
		s.Fatalf("%s of epoch %d votes with a former key", id, e.Cluster.Epoch)
	}
}

// replayCertificates requests keys for a machine with earlier signatures of its identity key.
func (p *eavesdropper) replayCertificates(s *simulation, e *epoch, m *machine) {
	operators := s.operators.public()
	if e.document.Check(e.Cluster, operators) == nil {
		s.Fatalf("the reconfiguration that began epoch %d can be proposed again in that epoch", e.Cluster.Epoch)
	}
	if d := p.wanted; d != nil {
		_, err := reconfig.ParseRenewal(d.Encode(), e.before.Cluster, [32]byte{1}, p.proof)
		if err == nil {
			s.Fatalf("a key rotation is accepted with a signature that the identity key made for another party")
		}
	}
	id := int(e.id(m))
	wants := func(session ed25519.PublicKey, certify func([]byte) ([]byte, error)) {
		d, err := reconfig.NewRenewal(e.Cluster, operators, id, session, certify)
		if err == nil && d.Check(e.Cluster, operators) == nil {
			s.Fatalf("%s of epoch %d can get a key that its identity key has not certified", group.ID(id),
				e.Cluster.Epoch)
		}
	}
	wants(m.deriveKey(1000).Public().(ed25519.PublicKey), func(statement []byte) ([]byte, error) {
		return ed25519.Sign(m.keyIn(e), statement), nil
	})
	if f, ok := p.before[m]; ok {
		wants(f.session, func([]byte) ([]byte, error) { return f.by, nil })
	} else if p.before == nil {
		p.before = map[*machine]formerKey{}
	}
	p.before[m] = formerKey{m.keyIn(e).Public().(ed25519.PublicKey), e.document.Change.Renewal.Certificate}
	if _, ok := e.Shared.Ballot().Decides(e.certificate, 0); ok {
		s.Fatalf("the reconfiguration certificate that began epoch %d also ends it", e.Cluster.Epoch)
	}
}

// mixVotes presents votes for a concurrent change.
func (p *eavesdropper) mixVotes(s *simulation, e *epoch) {
	for _, other := range s.epochs {
		if other == e || other.before != e.before {
			continue
		}
		for _, vote := range other.votes {
			if vote.Check(e.before.Cluster, e.document) == nil {
				s.Fatalf("a vote for another change counts for the one that begins epoch %d", e.Cluster.Epoch)
			}
		}
	}
}

// takeOtherKey lets a Byzantine machine change another replica's key together with its own.
func (p *eavesdropper) takeOtherKey(s *simulation, e *epoch) {
	m := e.attacker()
	if m == nil {
		return
	}
	id, stolen := int(e.id(m)), m.deriveKey(1000).Public().(ed25519.PublicKey)
	next := must(reconfig.Renewed(e.Cluster, id, stolen))
	next.Replicas[id%len(next.Replicas)].PublicKey = m.deriveKey(1001).Public().(ed25519.PublicKey)
	certificate, _ := m.certify(reconfig.SessionStatement(e.Cluster, id, stolen)) // never fails
	operators := s.operators.public()
	d, err := reconfig.NewDocument(reconfig.Change{Cluster: e.Cluster.ID, Epoch: next.Epoch,
		Before: e.Cluster.Digest(), Next: next, Until: reconfig.Forever, Operators: operators,
		Renewal: &reconfig.Renewal{Replica: id, Certificate: certificate}})
	if err == nil && d.Check(e.Cluster, operators) == nil {
		s.Fatalf("%s of epoch %d can change the key of another replica", group.ID(id), e.Cluster.Epoch)
	}
	// It also requests another party's key, to impersonate that party.
	public := m.deriveKey(1002).Public().(ed25519.PublicKey)
	if d, err = reconfig.NewRenewal(e.Cluster, operators, id, public, m.certify); err == nil {
		d.Introduce(e.Cluster, m.keyIn(e))
		if d.CheckVote(e.Cluster, operators) == nil {
			s.Fatalf("%s of epoch %d can get votes for a key that it does not have", group.ID(id), e.Cluster.Epoch)
		}
	}
}
