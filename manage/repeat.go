package manage

import (
	"bytes"
	"crypto/ed25519"
	"maps"
	"slices"

	"github.com/primebft/prime/config"
)

// A call that was interrupted after the vote is repeated with the same arguments. Edits that are in effect are then
// left out. A removal counts as in effect only if an earlier epoch had what it names, so a mistyped key is an error.

// past is what the operator's files and the replicas' histories show of earlier epochs. It is not verified.
type past struct {
	configurations []config.Cluster
	operators      []ed25519.PublicKey
}

// past reads the earlier epochs on its first call.
func (p *plan) past() *past {
	if p.earlier != nil {
		return p.earlier
	}
	all := &past{configurations: []config.Cluster{p.known}, operators: cloneOperators(p.trusted).Keys}
	for _, file := range slices.Sorted(maps.Values(archived(p.file))) {
		if was, err := config.LoadCluster(file); err == nil && was.ID == p.running.ID {
			all.configurations = append(all.configurations, was)
		}
	}
	for _, chain := range p.running.Histories(p.ctx) { // one replica might hide something
		for _, d := range chain {
			all.configurations = append(all.configurations, d.Change.Next)
			all.operators = append(append(all.operators, d.Change.Operators.Keys...), d.Signers()...)
		}
	}
	p.earlier = all
	return all
}

// withoutRevoked leaves out the revocations that are in effect.
func (p *plan) withoutRevoked(e config.Edits) config.Edits {
	listed := listedRights(&p.running.Cluster)
	granted, unlisted := listedRights(&config.Cluster{Clients: e.AddClients, Readers: e.AddReaders}), map[[32]byte]bool{}
	for _, key := range slices.Concat(e.RemoveClients, e.RemoveReaders) {
		if listed[key]|granted[key] == 0 && !p.running.AnyClient {
			unlisted[key] = true
		}
	}
	if len(unlisted) == 0 {
		return e
	}
	revoked := unlisted // if the operator's file admits any key, and the cluster does not
	if publicRights(&p.known)&^publicRights(&p.running.Cluster) == 0 {
		revoked = map[[32]byte]bool{}
		for _, was := range p.past().configurations {
			for _, key := range slices.Concat(was.Clients, was.Readers) {
				if unlisted[key] {
					revoked[key] = true
				}
			}
		}
	}
	done := func(key [32]byte) bool { return revoked[key] }
	e.RemoveClients = slices.DeleteFunc(slices.Clone(e.RemoveClients), done)
	if !p.running.AnyReader {
		e.RemoveReaders = slices.DeleteFunc(slices.Clone(e.RemoveReaders), done)
	}
	return e
}

// withoutMembersInPlace leaves out the edits of replicas that are in effect. A removed replica's ID passes to another
// replica, so a removal is in effect if it turns an earlier epoch's members into the running ones.
func (p *plan) withoutMembersInPlace(e config.Edits) config.Edits {
	there := func(r config.Replica) bool {
		now, ok := p.running.Replica(r.ID)
		return ok && bytes.Equal(now.Permanent(), r.Permanent()) && now.PeerAddress == r.PeerAddress &&
			now.ClientAddress == r.ClientAddress
	}
	ledHere := func(was config.Cluster) bool {
		next, err := was.Edit(config.Edits{Settings: e.Settings, Add: e.Add, Replace: e.Replace, Remove: e.Remove})
		return err == nil && len(next.Replicas) == len(p.running.Replicas) && !slices.ContainsFunc(next.Replicas,
			func(r config.Replica) bool { return placeOf(r, p.running.Cluster) != r.ID })
	}
	if len(e.Remove) > 0 && slices.ContainsFunc(p.past().configurations, ledHere) {
		e.Remove = nil
	}
	e.Add = slices.DeleteFunc(slices.Clone(e.Add), there)
	e.Replace = slices.DeleteFunc(slices.Clone(e.Replace), there)
	return e
}
