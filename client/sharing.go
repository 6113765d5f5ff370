package client

import (
	"cmp"

	"github.com/primebft/prime/internal/proto/group"
)

// sharing detects another user of the key while numbers come from the clock. Each connection then gets all replies of
// the key.
type sharing struct {
	lowest, highest uint64    // of this client's numbers
	witnesses       group.Set // replicas that have sent a reply with another number
}

func (s *sharing) use(seq uint64) {
	s.lowest, s.highest = min(cmp.Or(s.lowest, seq), seq), max(s.highest, seq)
}

// checkSharing logs one warning when f+1 replicas have answered updates of another process. The caller holds c.mu.
func (c *Client) checkSharing(from *link, seq uint64) {
	s := &c.sharing
	if c.numbering != byClock || s.lowest <= seq && seq <= s.highest || s.witnesses.Len() >= c.enough() {
		return
	}
	if s.witnesses = s.witnesses.With(from.id); s.witnesses.Len() == c.enough() {
		c.config().Log.Warn("another process has submitted an update with this key, so updates can be lost; give each "+
			"process its own key, or run prime change rules=8", "number", seq)
	}
}
