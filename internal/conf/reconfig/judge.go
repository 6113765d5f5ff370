package reconfig

import (
	"cmp"
	"crypto/ed25519"

	"github.com/primebft/prime/config"
)

// What a replica demands of a change before it votes. What the cluster has decided is judged by Check alone, which says
// the same in all releases: whoever follows may not refuse what a quorum has voted for.

// maxRemarks is how many bytes the next cluster.toml of a change may have that its values do not need. Releases word
// their comments differently.
const maxRemarks = 16 << 10

// domainIntroduces is that of what a new session key signs.
const domainIntroduces = "prime-introduces-itself-v1\x00"

// CheckVote is Check for a replica that is asked to vote for the change, or to begin an epoch by it.
func (d *Document) CheckVote(running config.Cluster, operators Operators) error {
	if err := d.Check(running, operators); err != nil {
		return err
	}
	c := &d.Change
	if err := d.checkLength(c.Next); err != nil {
		return err
	}
	then := c.Operators
	if c.Reset != nil {
		then = operators // it leaves them out
	}
	before, next := append(operators.publicKeys(), running.PublicKeys()...), then.publicKeys()
	for _, k := range c.Next.PublicKeys() {
		next = append(next, config.PublicKey{Field: "next." + k.Field, Key: k.Key})
	}
	if err := config.CheckNewKeys(next, before); err != nil {
		return err
	}
	if c.Renewal != nil {
		return cmp.Or(d.checkAddresses(running), d.checkIntroduction(running))
	}
	return nil
}

// CheckNew says which of these operators nobody can be, for whoever makes them operators.
func (o Operators) CheckNew() error { return config.CheckNewKeys(o.publicKeys(), nil) }

// publicKeys are the operators' as config.CheckNewKeys has them.
func (o Operators) publicKeys() []config.PublicKey {
	all := make([]config.PublicKey, 0, len(o.Keys))
	for i, key := range o.Keys {
		all = append(all, config.PublicKey{Field: element("operators.keys", i+1), Key: key})
	}
	return all
}

// checkLength demands that the text of the next cluster.toml is not much longer than that of a configuration. All
// replicas keep it.
func (d *Document) checkLength(like config.Cluster) error {
	if need := len(like.EncodeSigned()); len(d.next) > need+maxRemarks {
		return fault("next", "create the change again with prime change, which writes a minimal file",
			"the next %s has %d KiB, but its values need only %d", config.ClusterFile, len(d.next)>>10, need>>10)
	}
	return nil
}

// Introduce lets the new session key of a renewal say that its owner has it. The change keeps its digest: replicas of
// release 2 do not know the signature.
func (d *Document) Introduce(running config.Cluster, session ed25519.PrivateKey) {
	d.Change.Renewal.Introduction = ed25519.Sign(session, d.introduction(running))
}

// introduction is what the new session key signs: the statement by which the permanent key certifies it, in a domain of
// its own.
func (d *Document) introduction(running config.Cluster) []byte {
	was, _ := running.Replica(d.Change.Renewal.Replica)
	now, _ := d.Change.Next.Replica(was.ID)
	statement, _ := certified(running, was, now)
	return append([]byte(domainIntroduces), statement...)
}

// checkIntroduction demands that whoever wants a session key has it. A replica could otherwise take somebody else's,
// who would be shut out, or one that stops the others.
func (d *Document) checkIntroduction(running config.Cluster) error {
	w := d.Change.Renewal
	now, _ := d.Change.Next.Replica(w.Replica)
	if !ed25519.Verify(now.PublicKey, d.introduction(running), w.Introduction) {
		return fault("renewal.introduction", "upgrade the replica to the version of its peers, and restart it",
			"r%d has not proved that it holds its new private key", w.Replica)
	}
	return nil
}
