package quota

import (
	"net"
	"net/netip"

	"github.com/primebft/prime/internal/sys/preauth"
)

// Party is who is charged for a request: a key that the configuration lists, or else a source address, because anybody
// can generate any number of other keys.
type Party struct {
	key    [32]byte
	origin netip.Prefix
	listed bool
}

// Key returns the party of a key that the configuration lists.
func Key(key [32]byte) Party { return Party{key: key, listed: true} }

// Address returns the party of all unlisted keys at an IPv4 address or in an IPv6 /64.
func Address(a net.Addr) Party { return Party{origin: preauth.Origin(a)} }

// ListedAddress is Address for one that the configuration lists.
func ListedAddress(a net.Addr) Party { return Party{origin: preauth.Origin(a), listed: true} }

// Listed reports whether the configuration lists the party.
func (p Party) Listed() bool { return p.listed }

// Victim chooses which connection to close for a newcomer when all slots are taken. owners has the owner of each
// connection, the oldest first. It returns the index of the oldest connection of the owner that has most, provided that
// this owner keeps as many as the newcomer will have; otherwise -1.
func Victim[T comparable](owners []T, newcomer T) int {
	count := map[T]int{}
	for _, owner := range owners {
		count[owner]++
	}
	victim, most := -1, count[newcomer]+1
	for i, owner := range owners {
		if count[owner] > most {
			victim, most = i, count[owner]
		}
	}
	return victim
}
