package wan

import "testing"

func TestBroadcastRate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		profile Profile
		n, kib  int
	}{
		{usWide(), 4, 406},
		{usWide(), 7, 203},
		{fourSites(), 6, 12207},
		{Profile{Uplink: Rate{Bits: 1000}}, 4, 16},
		{Profile{}, 4, 0},
	} {
		if got := c.profile.BroadcastRate(c.n); got != c.kib<<10 {
			t.Errorf("%q with %d replicas: %d bytes/s, want %d KiB/s", c.profile.Name, c.n, got, c.kib)
		}
	}
}
