package release1

import (
	"encoding/binary"

	"github.com/primebft/prime/internal/proto/wire"
)

// Numbers is, for each client, the number up to which its updates count as used, and the ordered time of the last
// executed ordinal, Unix nanoseconds. The
// old core tells both only as a checkpoint has them.
func (c *Core) Numbers(clients []wire.ClientID) (used []uint64, ordered int64) {
	s := c.State()
	return usedIn(s.Sessions, c.Replica.Status().Sessions, clients), s.Time
}

// usedIn reads a table of so many sessions: the number up to which whoever has none cannot begin, then for each its
// client, a number like that, its highest number, and a bitmap.
func usedIn(table []byte, sessions int, clients []wire.ClientID) []uint64 {
	floor := binary.LittleEndian.Uint64(table)
	used, places := make([]uint64, len(clients)), make(map[wire.ClientID]int, len(clients))
	for i, client := range clients {
		used[i], places[client] = floor, i
	}
	if sessions == 0 {
		return used
	}
	table = table[8:]
	for each := len(table) / sessions; len(table) > 0; table = table[each:] {
		client := wire.ClientID(table[:len(wire.ClientID{})])
		if i, wanted := places[client]; wanted {
			used[i] = binary.LittleEndian.Uint64(table[len(client)+8:])
		}
	}
	return used
}
