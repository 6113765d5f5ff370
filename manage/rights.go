package manage

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// rights is a set of roles that a key has.
type rights uint8

const (
	asClient rights = 1 << iota
	asReader
	asOperator
	asReplica
)

// listedRights returns the rights that a configuration's lists of clients and readers give.
func listedRights(c *config.Cluster) map[[32]byte]rights {
	all := make(map[[32]byte]rights, len(c.Clients))
	for _, key := range c.Clients {
		all[key] |= asClient
	}
	for _, key := range c.Readers {
		all[key] |= asReader
	}
	return all
}

// allRights is listedRights together with replicas and operators, which may be nil.
func allRights(c *config.Cluster, operators *reconfig.Operators) map[[32]byte]rights {
	all := listedRights(c)
	for _, r := range c.Replicas {
		all[[32]byte(r.PublicKey)] |= asReplica
		all[[32]byte(r.Permanent())] |= asReplica
	}
	for _, key := range cloneOperators(operators).Keys {
		all[[32]byte(key)] |= asOperator
	}
	return all
}

// publicRights returns the rights that every key has.
func publicRights(c *config.Cluster) (r rights) {
	if c.AnyClient {
		r |= asClient
	}
	if c.AnyReader {
		r |= asReader
	}
	return r
}

// rightsChange is the effect of a change on one key.
type rightsChange struct {
	key      [32]byte
	from, to rights
}

// rightsChanges compares the lists of clients and readers of two configurations.
func rightsChanges(from, to *config.Cluster) []rightsChange {
	return compareRights(listedRights(from), listedRights(to))
}

// compareRights returns the keys whose rights differ, in ascending order.
func compareRights(from, to map[[32]byte]rights) (changes []rightsChange) {
	both := maps.Clone(from)
	maps.Copy(both, to)
	for key := range both {
		if from[key] != to[key] {
			changes = append(changes, rightsChange{key, from[key], to[key]})
		}
	}
	slices.SortFunc(changes, func(a, b rightsChange) int { return bytes.Compare(a.key[:], b.key[:]) })
	return changes
}

// remainingRights has a line for each key that loses a right and keeps another.
func (p *plan) remainingRights() (lines []string) {
	if p.resets() {
		return nil
	}
	public := publicRights(&p.next)
	for _, c := range compareRights(allRights(&p.running.Cluster, p.running.Operators), allRights(&p.next, p.then)) {
		lost := c.from &^ c.to &^ public
		var kept []string
		note := func(has rights, text string) {
			if lost != 0 && has != 0 {
				kept = append(kept, text)
			}
		}
		note(c.to&asClient, "submit updates and read their results (revoke with --remove-client)")
		note(c.to&asReader, "read all updates and take backups (revoke with --remove-reader)")
		note(c.to&asOperator, "sign changes (revoke with --remove-operator)")
		note(c.to&asReplica, "act as a replica (revoke with --replace-replica)")
		if lost&(asClient|asReader) != 0 {
			note(public&asClient, "submit updates, as any key can (set clients=none and list the clients)")
			note(public&asReader, "read all updates, as any key can (set readers=none and list the readers)")
		}
		if len(kept) > 0 {
			lines = append(lines, fmt.Sprintf("warning: key %x can still %s", c.key, strings.Join(kept, ", and ")))
		}
	}
	return lines
}
