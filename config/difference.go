package config

import (
	"fmt"
	"slices"
	"strings"
)

// Difference is one thing in which two configurations of a cluster differ.
type Difference struct {
	Setting string `json:"setting"` // as in cluster.toml: "limits.sessions", "clients"; of a replica "r2.peers"
	From    string `json:"from"`    // empty for what is new
	To      string `json:"to"`      // empty for what goes
}

// String is a line for people.
func (d Difference) String() string {
	switch {
	case d.From == "":
		return fmt.Sprintf("%s: + %s", d.Setting, d.To)
	case d.To == "":
		return fmt.Sprintf("%s: - %s", d.Setting, d.From)
	}
	return fmt.Sprintf("%s: %s → %s", d.Setting, d.From, d.To)
}

// Differences is everything in which next differs from c, both valid: all that Digest covers, and the replicas'
// addresses. Keys are whole, because who signs a change compares them with those that they were told.
func (c Cluster) Differences(next Cluster) []Difference {
	found := differences(&c, &next, clusterSettings, "")
	found = append(found, c.clients().differences(next.clients())...)
	found = append(found, c.readers().differences(next.readers())...)
	return append(found, c.memberDifferences(next)...)
}

// differences compares settings one by one.
func differences[T any](was, is *T, settings []setting[T], prefix string) []Difference {
	var found []Difference
	for _, s := range settings {
		if from, to := s.at(was).literal(), s.at(is).literal(); from != to {
			found = append(found, Difference{dotted(prefix, s.path()), strings.Trim(from, `"`), strings.Trim(to, `"`)})
		}
	}
	return found
}

// memberDifferences compares the replicas. A replica is its key: one that goes on may have another id.
func (c Cluster) memberDifferences(next Cluster) []Difference {
	var found []Difference
	at := func(in Cluster, r Replica) int {
		return slices.IndexFunc(in.Replicas, func(o Replica) bool { return o.PublicKey.Equal(r.PublicKey) })
	}
	replaced := map[int]bool{}
	for _, r := range c.Replicas {
		name := fmt.Sprintf("r%d", r.ID)
		if i := at(next, r); i >= 0 {
			found = append(found, differences(&r, &next.Replicas[i], replicaSettings, name)...)
			continue
		}
		if successor, ok := next.Replica(r.ID); ok && at(c, successor) < 0 {
			replaced[r.ID] = true
			found = append(found, differences(&r, &successor, replicaSettings, name)...)
			continue
		}
		found = append(found, Difference{Setting: "replica", From: about(r)})
	}
	for _, r := range next.Replicas {
		if at(c, r) < 0 && !replaced[r.ID] {
			found = append(found, Difference{Setting: "replica", To: about(r)})
		}
	}
	return found
}

// about is a replica in one line.
func about(r Replica) string {
	return fmt.Sprintf("r%d at %s, clients at %s, public key %x",
		r.ID, r.PeerAddress, r.ClientAddress, []byte(r.PublicKey))
}
