package reconfig

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
)

// Renewal is how a replica that has lost its memory, or whose key may be known, gets a new key: the running epoch ends,
// and the next one differs from it in that key alone. No operator signs it; the replica's permanent key does. Whatever
// its former self has promised was for an epoch that is over then. See docs/adr/0034-renewals.md.
type Renewal struct {
	Replica     int    // that is renewed, in both epochs
	Certificate []byte // the permanent key's signature of the new session key, for this one change
	Consent     []byte // likewise by the permanent key to which the replica moves; nil: it keeps its own
	// Introduction is the new session key's own signature: see Document.Introduce. It is demanded of whoever asks for
	// votes, and nobody needs it later. nil: it was lost on the way.
	Introduction []byte
}

// renewalText is Renewal as documents have it.
type renewalText struct {
	Replica      int    `json:"replica"`
	Certificate  string `json:"certificate"`
	Consent      string `json:"consent,omitempty"`
	Introduction string `json:"introduction,omitempty"`
}

func (r *Renewal) text() *renewalText {
	if r == nil {
		return nil
	}
	return &renewalText{r.Replica, hex.EncodeToString(r.Certificate), hex.EncodeToString(r.Consent),
		hex.EncodeToString(r.Introduction)}
}

func (t *renewalText) read() (*Renewal, error) {
	if t == nil {
		return nil, nil
	}
	r := &Renewal{Replica: t.Replica}
	for _, signature := range []struct {
		field, text string
		to          *[]byte
	}{
		{"certificate", t.Certificate, &r.Certificate},
		{"consent", t.Consent, &r.Consent},
		{"introduction", t.Introduction, &r.Introduction},
	} {
		if signature.text == "" && signature.to != &r.Certificate {
			continue
		}
		b, err := unhex("renewal."+signature.field, signature.text, ed25519.SignatureSize)
		if err != nil {
			return nil, err
		}
		*signature.to = b
	}
	return r, nil
}

// domains of what a permanent key signs, and it signs nothing else.
const (
	domainSession = "prime-session-key-v1\x00"
	domainMoves   = "prime-permanent-key-v1\x00"
	domainRenews  = "prime-renews-now-v1\x00"
)

// SessionStatement is what certifies a session key: it is one of a replica in the epoch after running, and in no other.
func SessionStatement(running config.Cluster, replica int, session ed25519.PublicKey) []byte {
	return sessionStatement(running.ID, running.Epoch+1, running.Digest(), replica, session)
}

func sessionStatement(cluster [32]byte, epoch uint32, before [32]byte, replica int, session []byte) []byte {
	b := append([]byte(domainSession), cluster[:]...)
	b = binary.LittleEndian.AppendUint32(b, epoch)
	b = append(append(b, before[:]...), byte(replica))
	return append(b, session...)
}

// certified is what the permanent key signs of a replica's keys in the next epoch; moves: the replica gets
// another permanent key then, which signs the same.
func certified(running config.Cluster, was, now config.Replica) (statement []byte, moves bool) {
	return withMove(SessionStatement(running, was.ID, now.PublicKey), was, now)
}

// withMove extends a SessionStatement if the replica gets another identity key.
func withMove(b []byte, was, now config.Replica) (statement []byte, moves bool) {
	if bytes.Equal(was.DeviceKey, now.DeviceKey) {
		return b, false
	}
	return append(append([]byte(domainMoves), b...), now.DeviceKey...), true
}

// LiveStatement is what the permanent key signs to show a voter that it wants the change now. The voter has chosen the
// challenge, so what an intruder once had signed is of no use later.
func LiveStatement(d *Document, challenge [32]byte) []byte {
	digest := d.Digest()
	return append(append([]byte(domainRenews), digest[:]...), challenge[:]...)
}

// Forever is until when renewals can be decided. They end with their epoch, so nobody's clock matters.
var Forever = time.Unix(0, 1<<63-1).UTC()

// Renewed is the configuration with which an epoch goes on in which a replica has a new session key.
func Renewed(running config.Cluster, replica int, session ed25519.PublicKey) (config.Cluster, error) {
	next := running
	next.Epoch, next.Survivors, next.RotatedFrom = running.Epoch+1, [32]byte{}, SeriesOf(&running)
	next.FormerF, next.Replicas = 0, slices.Clone(running.Replicas)
	i := slices.IndexFunc(next.Replicas, func(r config.Replica) bool { return r.ID == replica })
	if i < 0 {
		return next, fault("renewal.replica", "write the id of a replica", "r%d is not a replica of epoch %d",
			replica, running.Epoch)
	}
	r := &next.Replicas[i]
	r.Identity, r.PublicKey = r.Permanent(), session
	return next, nil
}

// NewRenewal makes the document with which a replica is renewed. certify signs with its permanent key. The session key
// has to sign the document, too: see Document.Introduce.
func NewRenewal(running config.Cluster, operators Operators, replica int, session ed25519.PublicKey,
	certify func([]byte) ([]byte, error)) (*Document, error) {
	return NewMove(running, operators, replica, session, certify, nil, nil)
}

// NewMove is NewRenewal for a replica that gets another permanent key, too, which is in a device: device is its
// public half, and consent signs with it. nil: it keeps the one that it has.
func NewMove(running config.Cluster, operators Operators, replica int, session ed25519.PublicKey,
	certify func([]byte) ([]byte, error), device []byte, consent func([]byte) ([]byte,
		error)) (*Document, error) {
	next, err := Renewed(running, replica, session)
	if err != nil {
		return nil, err
	}
	was, _ := running.Replica(replica)
	now := &next.Replicas[slices.IndexFunc(next.Replicas,
		func(r config.Replica) bool { return r.ID == replica })]
	if device != nil {
		now.DeviceKey = device
	}
	statement, moves := certified(running, was, *now)
	w := &Renewal{Replica: replica}
	if w.Certificate, err = certify(statement); err != nil {
		return nil, fmt.Errorf("cannot certify a session key with the identity key: %w", err)
	}
	if moves {
		if w.Consent, err = consent(statement); err != nil {
			return nil, fmt.Errorf("cannot sign with the new identity key: %w", err)
		}
	}
	return NewDocument(Change{Cluster: running.ID, Epoch: next.Epoch, Before: running.Digest(), Next: next,
		Until: Forever, Operators: operators, Renewal: w})
}

// checkRenewal demands that nothing changes but the keys of one replica, and that its permanent key wants that.
func (d *Document) checkRenewal(running config.Cluster, operators Operators) error {
	c := &d.Change
	r, ok := running.Replica(c.Renewal.Replica)
	now, still := c.Next.Replica(c.Renewal.Replica)
	if !ok || !still {
		return fault("renewal.replica", "write the id of a replica", "r%d is not a replica of this cluster",
			c.Renewal.Replica)
	}
	next, err := Renewed(running, r.ID, now.PublicKey)
	if err != nil {
		return err
	}
	takeAddresses(&next, c.Next)
	next.BegunBy = c.Next.BegunBy // verified when the document was read
	statement, moves := certified(running, r, now)
	if moves {
		next.Replicas[slices.IndexFunc(next.Replicas,
			func(x config.Replica) bool { return x.ID == r.ID })].DeviceKey = now.DeviceKey
	}
	switch {
	case !feature.KeyRotation.In(running.Rules):
		return fault("renewal", "change the cluster to rules 2: prime change rules=2",
			"key rotation needs rules 2 or later, but this cluster has rules 1")
	case r.PublicKey.Equal(now.PublicKey) || bytes.Equal(r.Permanent(), now.PublicKey):
		return fault("renewal", "generate a new session key", "r%d has had this key before", r.ID)
	case !bytes.Equal(c.Next.Encode(), next.Encode()):
		return fault("next", "create the change again from the running "+config.ClusterFile,
			"a key rotation may change only the key of one replica")
	case !bytes.Equal(c.Operators.Encode(), operators.Encode()):
		return fault("operators", "leave them as they are", "they cannot change in a key rotation")
	case len(d.signatures) > 0:
		return fault("signatures", "leave them out", "a key rotation is not signed by operators")
	case moves && len(now.DeviceKey) == 0:
		return fault("renewal", "replace the replica: prime change --replace-replica",
			"an identity key cannot move from a device to a file")
	case moves != (c.Renewal.Consent != nil) || moves && !now.Certifies(statement, c.Renewal.Consent):
		return fault("renewal.consent", "sign with the new identity key if, and only if, the identity key changes",
			"it is not a valid signature by the new identity key of r%d", r.ID)
	case !r.Certifies(statement, c.Renewal.Certificate):
		return fault("renewal.certificate", "sign with the replica's identity key",
			"it is not a valid signature by the identity key of r%d", r.ID)
	}
	return cmp.Or(checkState(running, c.Next), checkRoom(running, "create a new cluster"))
}

// takeAddresses gives replicas the addresses that they have in another configuration. Everybody may edit those in his
// own cluster.toml, and has to follow the cluster all the same.
func takeAddresses(to *config.Cluster, from config.Cluster) {
	for i := range to.Replicas {
		r := &to.Replicas[i]
		if other, ok := from.Replica(r.ID); ok {
			r.PeerAddress, r.ClientAddress = other.PeerAddress, other.ClientAddress
		}
	}
}

// checkAddresses demands that a renewal changes no addresses: a compromised replica could otherwise change those of all
// others.
func (d *Document) checkAddresses(running config.Cluster) error {
	for _, r := range running.Replicas {
		next, _ := d.Change.Next.Replica(r.ID)
		if next.PeerAddress != r.PeerAddress || next.ClientAddress != r.ClientAddress {
			return fault("next", "write the same addresses into "+config.ClusterFile+" of all replicas",
				"a key rotation may change only the key of one replica, but r%d has other addresses here", r.ID)
		}
	}
	return nil
}

// ParseRenewal reads the document of a renewal that a stranger sends. It reads the next configuration, which takes long
// if that is large, only after it has found that the replica's permanent key wants this now: see LiveStatement.
func ParseRenewal(text []byte, running config.Cluster, challenge [32]byte, proof []byte) (*Document, error) {
	d, err := parseOutside(text)
	if err != nil {
		return nil, err
	}
	if d.Change.Renewal == nil {
		return nil, fault("renewal", "submit it with prime change submit", "it is a change that operators have to sign")
	}
	if err := d.checkLive(running, challenge, proof); err != nil {
		return nil, err
	}
	if err := d.checkLength(running); err != nil { // a renewal makes it longer by a few lines
		return nil, err
	}
	return d, d.parseNext()
}

// checkLive demands that the permanent key of the replica that is to be renewed wants that now.
func (d *Document) checkLive(running config.Cluster, challenge [32]byte, proof []byte) error {
	r, ok := running.Replica(d.Change.Renewal.Replica)
	if !ok || !r.Certifies(LiveStatement(d, challenge), proof) {
		return fault("renewal", "repeat the request with the replica's identity key",
			"the request lacks a fresh signature by r%d", d.Change.Renewal.Replica)
	}
	return nil
}

// statement appends what names the renewal.
func (r *Renewal) statement(b []byte) []byte {
	if r == nil {
		return b
	}
	b = append(b, "renewal\x00"...)
	return append(append(binary.LittleEndian.AppendUint64(b, uint64(r.Replica)), r.Certificate...),
		r.Consent...)
}
