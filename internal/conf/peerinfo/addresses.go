package peerinfo

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/primebft/prime/config"
)

// AddressHashes identifies the addresses of one replica in a cluster.toml. The configuration digest omits addresses, so
// replicas compare these. Unlike the addresses, hashes have a fixed size and contain no text to print.
type AddressHashes struct {
	Peers   uint64 `json:"peers"`
	Clients uint64 `json:"clients"`
}

// HashAddresses returns the hashes for all replicas of a configuration, in its order.
func HashAddresses(c *config.Cluster) []AddressHashes {
	hash := func(address string) uint64 {
		sum := sha256.Sum256([]byte("prime-address-v1\x00" + string(c.ID[:]) + address))
		return binary.LittleEndian.Uint64(sum[:])
	}
	all := make([]AddressHashes, len(c.Replicas))
	for i := range c.Replicas {
		all[i] = AddressHashes{hash(c.Replicas[i].PeerAddress), hash(c.Replicas[i].ClientAddress)}
	}
	return all
}
