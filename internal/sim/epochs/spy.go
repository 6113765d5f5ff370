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

// spy is somebody who has heard everything, keeps it, and has every session key that a replica ever lost.
// Whatever it says in a later epoch, nobody may believe it.
type spy struct {
	heard  []*overheard
	proof  []byte             // with which a permanent key wanted a change
	wanted *reconfig.Document // this one
	before map[*site]former   // how each machine was renewed last
}

// former is a session key that a machine had, and what certified it.
type former struct {
	session ed25519.PublicKey
	by      []byte
}

// overheard is a message that a correct replica has signed.
type overheard struct {
	by  *term
	env *wire.Envelope
}

// mostHeard is how many messages a spy keeps, of all kinds.
const mostHeard = 64

// hears lets the spy keep a message. It keeps the last ones of each kind.
func (p *spy) hears(t *term, env *wire.Envelope) {
	if env.Proof.Count == 0 || t.site.Byzantine() {
		return // over a link, from which nobody can take it elsewhere
	}
	same := 0
	for _, o := range p.heard {
		if o.env.Kind == env.Kind {
			same++
		}
	}
	if same >= 4 || len(p.heard) == mostHeard {
		p.heard = slices.DeleteFunc(p.heard, func(o *overheard) bool {
			first := o.env.Kind == env.Kind && same >= 4
			if first {
				same = 0
			}
			return first
		})
	}
	if len(p.heard) < mostHeard {
		p.heard = append(p.heard, &overheard{t, env})
	}
}

// haunt lets the spy say everything that it can in an epoch in which a machine has a new key.
func (p *spy) haunt(y *dynasty, r *reign, s *site) {
	for _, o := range p.heard {
		if o.by.reign != r && r.Accepts(o.env.Sender, o.env) {
			y.Fatalf("an old message of %s is accepted in epoch %d", o.by, r.Cluster.Epoch)
		}
	}
	for _, key := range s.keys {
		if !key.Equal(s.keyIn(r)) {
			p.speak(y, r, s, key)
		}
	}
	p.announce(y, r, s)
	p.mix(y, r)
	p.grasp(y, r)
}

// speak signs with a key that a machine does not have any more.
func (p *spy) speak(y *dynasty, r *reign, s *site, key ed25519.PrivateKey) {
	c, id := &r.Cluster, r.id(s)
	m := sign.Membership{Cluster: c.ID, Config: c.Digest(), Group: r.Group, Epoch: c.Epoch, Plain: r.Wire.Plain,
		Incarnations: slices.Repeat([]uint32{1}, r.Group.N())}
	for _, member := range c.Replicas {
		m.Replicas = append(m.Replicas, member.PublicKey)
	}
	m.Replicas[id.Index()] = key.Public().(ed25519.PublicKey)
	keyring, err := sign.NewKeyring(m)
	if err != nil {
		y.Fatalf("cannot create the intruder's keyring: %v", err)
		return
	}
	signer, err := sign.NewSigner(keyring, kernel.Checksum{}, id, key)
	if err != nil {
		y.Fatalf("an intruder cannot sign: %v", err)
		return
	}
	env := wire.NewEnvelope(keyring.Header(id), signer.Complete(&wire.NewLeader{View: 2}))
	signer.Sign([]*wire.Envelope{env})
	if r.Accepts(id, env) {
		y.Fatalf("a signature of %s of epoch %d with a former key is accepted", id, r.Cluster.Epoch)
	}
	if reconfig.NewVote(key, r.Cluster, int(id), r.document).Check(r.Cluster, r.document) == nil {
		y.Fatalf("%s of epoch %d votes with a former key", id, r.Cluster.Epoch)
	}
}

// announce wants keys for a machine whose permanent key the spy does not have, but what that has signed
// before.
func (p *spy) announce(y *dynasty, r *reign, s *site) {
	operators := y.council.operators()
	if r.document.Check(r.Cluster, operators) == nil {
		y.Fatalf("the reconfiguration that began epoch %d can be proposed again in that epoch", r.Cluster.Epoch)
	}
	if d := p.wanted; d != nil && r.before != nil {
		_, err := reconfig.ParseRenewal(d.Encode(), r.before.Cluster, [32]byte{1}, p.proof)
		if err == nil {
			y.Fatalf("a key rotation is accepted with a signature that the identity key made for another party")
		}
	}
	id := int(r.id(s))
	wants := func(session ed25519.PublicKey, certify func([]byte) ([]byte, error)) {
		d, err := reconfig.NewRenewal(r.Cluster, operators, id, session, certify)
		if err == nil && d.Check(r.Cluster, operators) == nil {
			y.Fatalf("%s of epoch %d can get a key that its identity key has not certified", group.ID(id),
				r.Cluster.Epoch)
		}
	}
	wants(s.seeded(1000).Public().(ed25519.PublicKey), func(statement []byte) ([]byte, error) {
		return ed25519.Sign(s.keyIn(r), statement), nil
	})
	if f, ok := p.before[s]; ok {
		wants(f.session, func([]byte) ([]byte, error) { return f.by, nil })
	} else if p.before == nil {
		p.before = map[*site]former{}
	}
	p.before[s] = former{s.keyIn(r).Public().(ed25519.PublicKey), r.document.Change.Renewal.Certificate}
	ballot, err := reconfig.NewBallot(r.Cluster)
	if err != nil {
		y.Fatalf("cannot create a ballot: %v", err)
	} else if _, ok := ballot.Decides(r.payload, 0); ok {
		y.Fatalf("the reconfiguration certificate that began epoch %d also ends it", r.Cluster.Epoch)
	}
}

// mix counts votes for another change that was wanted at the same time.
func (p *spy) mix(y *dynasty, r *reign) {
	for _, other := range y.reigns {
		if other == r || other.before != r.before {
			continue
		}
		for _, vote := range other.votes {
			if vote.Check(r.before.Cluster, r.document) == nil {
				y.Fatalf("a vote for another change counts for the one that begins epoch %d", r.Cluster.Epoch)
			}
		}
	}
}

// grasp has a compromised machine, whose permanent key is a file, want another one's key to change with its
// own.
func (p *spy) grasp(y *dynasty, r *reign) {
	s := r.liar()
	if s == nil {
		return
	}
	id, stolen := int(r.id(s)), s.seeded(1000).Public().(ed25519.PublicKey)
	next, err := reconfig.Renewed(r.Cluster, id, stolen)
	if err != nil {
		y.Fatalf("cannot create the intruder's configuration: %v", err)
		return
	}
	next.Replicas[id%len(next.Replicas)].PublicKey = s.seeded(1001).Public().(ed25519.PublicKey)
	certificate, _ := s.certify(reconfig.SessionStatement(r.Cluster, id, stolen)) // never fails
	operators := y.council.operators()
	d, err := reconfig.NewDocument(reconfig.Change{Cluster: r.Cluster.ID, Epoch: next.Epoch,
		Before: r.Cluster.Digest(), Next: next, Until: reconfig.Forever, Operators: operators,
		Renewal: &reconfig.Renewal{Replica: id, Certificate: certificate}})
	if err == nil && d.Check(r.Cluster, operators) == nil {
		y.Fatalf("%s of epoch %d can change the key of another replica", group.ID(id), r.Cluster.Epoch)
	}
	// Or it wants somebody else's key, to be taken for them.
	public := s.seeded(1002).Public().(ed25519.PublicKey)
	if d, err = reconfig.NewRenewal(r.Cluster, operators, id, public, s.certify); err == nil {
		d.Introduce(r.Cluster, s.keyIn(r))
		if d.CheckVote(r.Cluster, operators) == nil {
			y.Fatalf("%s of epoch %d can get votes for a key that it does not have", group.ID(id), r.Cluster.Epoch)
		}
	}
}
