package config

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/primebft/prime/internal/proto/feature"
)

// Digest is a hash over what replicas must agree on: name, id, epoch, rules, survivors, sizes, authentication, the
// verification rule, clients, readers, limits, the form of proofs, and the replicas' ids, keys and key shares. It does
// not cover addresses, nor anything of Node, so these can be changed one replica at a time. Replicas exchange it when
// they connect; the order of clients and replicas makes no difference.
func (c Cluster) Digest() [32]byte {
	b := []byte("prime: cluster configuration, version 1\x00")
	u64 := func(n int) { b = binary.LittleEndian.AppendUint64(b, uint64(n)) }
	str := func(s string) { u64(len(s)); b = append(b, s...) }
	str(c.Name)
	b = append(b, c.ID[:]...)
	b = binary.LittleEndian.AppendUint32(b, c.Epoch)
	u64(c.F)
	u64(c.K)
	str(string(c.Auth))
	str(c.Verification)
	b = c.clients().appendTo(b)
	for _, limit := range []int{c.Limits.UpdateBytes, c.Limits.RequestBytes, c.Limits.RequestUpdates, c.Limits.InFlight,
		c.Limits.Sessions, c.Limits.SessionWindow, c.Limits.OrdinalWindow, c.Limits.History, c.Limits.CheckpointOrdinals, c.Limits.CheckpointBytes} {
		u64(limit)
	}
	if c.Limits.Recon {
		b = append(b, 1)
	} else {
		b = append(b, 0)
	}
	replicas := slices.Clone(c.Replicas)
	slices.SortFunc(replicas, func(x, y Replica) int { return x.ID - y.ID })
	u64(len(replicas))
	for _, r := range replicas {
		u64(r.ID)
		str(string(r.PublicKey))
	}
	if c.threshold() {
		str(string(c.Proof))
		for _, r := range replicas {
			str(string(r.ShareKey))
		}
	}
	if feature.VersionSetting.In(c.Rules) {
		str("rules")
		u64(c.Rules)
	}
	b = appendDigest(b, "survivors", c.Survivors)
	b = appendDigest(b, "begun_by", c.BegunBy)
	b = appendDigest(b, "rotated_from", c.RotatedFrom)
	b = appendNumber(b, "former_f", uint64(c.FormerF))
	b = appendNumber(b, "rules_since", uint64(c.RulesSince))
	if c.ApplicationVersion != 0 {
		str("application_version")
		u64(c.ApplicationVersion)
	}
	if c.Reset != ResetForbidden {
		str("reset")
		str(string(c.Reset))
	}
	if c.Limits.NamedBytes != 0 {
		str("named_bytes")
		u64(c.Limits.NamedBytes)
	}
	b = c.Limits.appendRates(b)
	if c.HasReaders() {
		str("readers")
		b = c.readers().appendTo(b)
	}
	if c.NoReplicaUpdates {
		str("replicas_submit")
	}
	b = appendKeys(b, "identities", replicas, func(r Replica) []byte { return r.Identity })
	b = appendKeys(b, "device_keys", replicas, func(r Replica) []byte { return r.DeviceKey })
	return sha256.Sum256(b)
}

// appendDigest appends a setting that is a digest, unless it is zero.
func appendDigest(b []byte, name string, digest [32]byte) []byte {
	if digest == [32]byte{} {
		return b
	}
	b = append(binary.LittleEndian.AppendUint64(b, uint64(len(name))), name...)
	return append(b, digest[:]...)
}

// appendNumber appends a setting that is a number, unless it is zero.
func appendNumber(b []byte, name string, n uint64) []byte {
	if n == 0 {
		return b
	}
	b = append(binary.LittleEndian.AppendUint64(b, uint64(len(name))), name...)
	return binary.LittleEndian.AppendUint64(b, n)
}

// appendRates appends the rates if any is set, so that configurations of earlier rules keep their digests.
func (l Limits) appendRates(b []byte) []byte {
	const name = "rates"
	rates := [...]uint64{uint64(l.OriginRate), uint64(l.UpdateRate),
		uint64(l.ProposalRate), uint64(l.CheckpointInterval)}
	if rates == [len(rates)]uint64{} {
		return b
	}
	b = append(binary.LittleEndian.AppendUint64(b, uint64(len(name))), name...)
	for _, rate := range rates {
		b = binary.LittleEndian.AppendUint64(b, rate)
	}
	return b
}

// appendKeys appends one key of each replica, if any has it.
func appendKeys(b []byte, name string, replicas []Replica, key func(Replica) []byte) []byte {
	if !slices.ContainsFunc(replicas, func(r Replica) bool { return len(key(r)) > 0 }) {
		return b
	}
	str := func(s []byte) { b = append(binary.LittleEndian.AppendUint64(b, uint64(len(s))), s...) }
	str([]byte(name))
	for _, r := range replicas {
		str(key(r))
	}
	return b
}
