package succession

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// Kind is the kind of change that began an epoch. The values are part of the encoding. A later version may add more.
type Kind uint8

// The kinds.
const (
	Unknown  Kind = iota // the roster was derived from a configuration; such a roster is never signed
	Ordinary             // a reconfiguration that operators signed and the cluster ordered
	Rotation             // a key rotation
	Forced               // a forced reconfiguration
	Reset                // a reset
)

// Roster identifies an epoch and its members. Its size does not depend on the number of clients.
type Roster struct {
	Cluster            [32]byte
	Epoch              uint32
	F, K               int
	Keys               []ed25519.PublicKey // the session keys, by replica ID from 1
	Config             [32]byte            // config.Cluster.Digest
	ApplicationVersion int

	Kind     Kind
	Rollback uint64   // if Forced, the last ordinal of the earlier epochs that remains in effect
	Change   [32]byte // the document's digest; zero if Forced or Reset, because those documents vary between replicas
}

// RosterOf returns the roster of a trusted configuration.
func RosterOf(c *config.Cluster) Roster {
	r := MembersOf(c)
	r.Config = c.Digest()
	return r
}

// MembersOf is RosterOf without Config, whose cost grows with the client lists. It suffices for Next and Agreed.
func MembersOf(c *config.Cluster) Roster {
	r := Roster{Cluster: c.ID, Epoch: c.Epoch, F: c.F, K: c.K, ApplicationVersion: c.ApplicationVersion}
	byID := func(a, b config.Replica) int { return a.ID - b.ID }
	for _, member := range slices.SortedFunc(slices.Values(c.Replicas), byID) {
		r.Keys = append(r.Keys, member.PublicKey)
	}
	return r
}

// RosterAfter returns the roster of the epoch that a change begins, if it takes effect.
func RosterAfter(d *reconfig.Document) Roster {
	r := RosterOf(&d.Change.Next)
	switch c := &d.Change; {
	case c.Survivors != nil:
		r.Kind, r.Rollback = Forced, c.Survivors.Ordinal
	case c.Reset != nil:
		r.Kind = Reset
	case c.Renewal != nil:
		r.Kind, r.Change = Rotation, d.Digest()
	default:
		r.Kind, r.Change = Ordinary, d.Digest()
	}
	return r
}

// Equal reports whether all fields are equal. Compare Config to match a roster with a configuration.
func (r Roster) Equal(other Roster) bool { return bytes.Equal(r.Encode(), other.Encode()) }

// ID returns the ID of the member with a session key, or 0.
func (r Roster) ID(key ed25519.PublicKey) int {
	return 1 + slices.IndexFunc(r.Keys, func(k ed25519.PublicKey) bool { return bytes.Equal(k, key) })
}

// Signature is a replica's statement that the epoch of a roster began.
type Signature struct {
	Key   [ed25519.PublicKeySize]byte // its session key in the preceding epoch
	Value [ed25519.SignatureSize]byte
}

func (s *Signature) valid(statement []byte) bool {
	return ed25519.Verify(s.Key[:], statement, s.Value[:])
}

// Signed is a roster with signatures. It is untrusted until Next has accepted it.
type Signed struct {
	Roster
	Signatures []Signature
}

// SignedBy reports whether a signature names the key. It verifies nothing.
func (s Signed) SignedBy(key ed25519.PublicKey) bool {
	return slices.ContainsFunc(s.Signatures, func(one Signature) bool { return bytes.Equal(one.Key[:], key) })
}

// Chain is a list of signed rosters by ascending epoch. It may skip epochs.
type Chain []Signed

// Sign signs the roster with each key. Replicas sign through Ledger.Enter.
func (r Roster) Sign(keys ...ed25519.PrivateKey) Signed {
	s, statement := Signed{Roster: r}, r.statement()
	for _, key := range keys {
		s.Signatures = append(s.Signatures,
			Signature{[32]byte(key.Public().(ed25519.PublicKey)), [64]byte(ed25519.Sign(key, statement))})
	}
	return s
}

// Next returns the roster of s if more than f members of the trusted roster r have signed it. It uses only Cluster,
// Epoch, F and Keys of r, and verifies at most one signature for each member.
func (r Roster) Next(s Signed) (Roster, error) {
	if s.Cluster != r.Cluster {
		return Roster{}, fmt.Errorf("the roster is of cluster %x, not %x", s.Cluster[:8], r.Cluster[:8])
	}
	if s.Epoch <= r.Epoch {
		return Roster{}, fmt.Errorf("the roster of epoch %d cannot follow epoch %d", s.Epoch, r.Epoch)
	}
	valid, statement := 0, s.statement()
	for _, one := range r.ofMembers(s.Signatures) {
		if one.valid(statement) {
			valid++
		}
		if valid > r.F {
			return s.Roster, nil
		}
	}
	return Roster{}, fmt.Errorf("the roster of epoch %d has %d valid signatures by replicas of epoch %d, %d required",
		s.Epoch, valid, r.Epoch, r.F+1)
}

// ofMembers returns the first signature that names each member.
func (r Roster) ofMembers(all []Signature) (kept []Signature) {
	for _, one := range all {
		repeated := slices.ContainsFunc(kept, func(other Signature) bool { return other.Key == one.Key })
		if r.ID(one.Key[:]) != 0 && !repeated {
			kept = append(kept, one)
		}
	}
	return kept
}

// Follow applies Next to each roster of a chain, and returns the last one; r itself if the chain is empty.
func (r Roster) Follow(chain Chain) (_ Roster, err error) {
	for i := range chain {
		if r, err = r.Next(chain[i]); err != nil {
			return Roster{}, err
		}
	}
	return r, nil
}

// Agreed returns an answer that more than f members of a trusted epoch give. says returns the answer of the member with
// an ID, which must have proved its session key. It is called once for every member, in order.
func Agreed[A comparable](trusted Roster, says func(id int) (A, bool)) (agreed A, ok bool) {
	count := map[A]int{}
	for i := range trusted.Keys {
		a, answered := says(i + 1)
		if !answered {
			continue
		}
		if count[a]++; count[a] > trusted.F && !ok {
			agreed, ok = a, true
		}
	}
	return agreed, ok
}
