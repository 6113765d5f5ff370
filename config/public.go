package config

import (
	"bytes"

	"filippo.io/edwards25519"
)

// PublicKey is an Ed25519 public key of a configuration, and the field in which it stands.
type PublicKey struct {
	Field string
	Key   []byte
}

// PublicKeys are the keys of a configuration that somebody signs with: clients, readers, session keys and
// permanent ones.
func (c Cluster) PublicKeys() []PublicKey {
	all := make([]PublicKey, 0, len(c.Clients)+2*len(c.Replicas))
	for i := range c.Clients {
		all = append(all, PublicKey{element("clients", i+1), c.Clients[i][:]})
	}
	clients := make(map[[32]byte]bool, len(c.Clients))
	for _, key := range c.Clients {
		clients[key] = true
	}
	for i := range c.Readers {
		if !clients[c.Readers[i]] { // one program may have both rights
			all = append(all, PublicKey{element("readers", i+1), c.Readers[i][:]})
		}
	}
	for i := range c.Replicas {
		r, at := &c.Replicas[i], element("replica", i+1)
		all = append(all, PublicKey{at + ".public_key", r.PublicKey})
		if len(r.Identity) > 0 {
			all = append(all, PublicKey{at + ".identity", r.Identity})
		}
	}
	return all
}

// CheckNewKeys says which keys of a next configuration nobody can have, and which stand in two fields: whoever has such
// a key would speak in two roles. before are the keys of the configuration that runs, if one does. What is wrong there
// may stay as it is, because clusters go on with what they have.
func CheckNewKeys(next, before []PublicKey) error {
	had := make(map[string]int, len(before))
	for _, k := range before {
		had[string(k.Key)]++
	}
	var problems []*Problem
	fields, count := make(map[string]string, len(next)), make(map[string]int, len(next))
	for _, k := range next {
		key := string(k.Key)
		first, again := fields[key]
		if !again {
			fields[key] = k.Field
		}
		count[key]++
		switch {
		case had[key] == 0 && !again && !possible(k.Key):
			problems = append(problems, fault(k.Field, "write the public key that prime keygen printed",
				"not a valid public key"))
		case count[key] > max(1, had[key]):
			problems = append(problems, fault(k.Field, "generate a separate key for each",
				"it is the same key as %s", first))
		}
		if len(problems) == maxProblems {
			break
		}
	}
	return join(problems)
}

// possible reports whether somebody can have the private half of a key.
func possible(key []byte) bool {
	_, err := new(edwards25519.Point).SetBytes(key)
	return err == nil && !WeakKey(key)
}

// WeakKey reports whether a public key is a point of low order. Anybody can make signatures that fit such a key, and no
// two replicas could agree on a secret with its owner.
func WeakKey(key []byte) bool {
	p, err := new(edwards25519.Point).SetBytes(key)
	return err == nil && p.MultByCofactor(p).Equal(edwards25519.NewIdentityPoint()) == 1
}

// checkWeak finds a key of a replica that everybody has. One that is all zero is missing.
func checkWeak(field string, key []byte) []*Problem {
	if !WeakKey(key) || bytes.Count(key, []byte{0}) == len(key) {
		return nil
	}
	return []*Problem{fault(field, "write the public key that prime keygen printed", "%s", WeakKeyFault)}
}

// WeakKeyFault is what is wrong with a key that is a WeakKey, for people.
const WeakKeyFault = "it is a point of low order, for which signatures can be forged"
