package capacity

import (
	"testing"

	"github.com/primebft/prime/config"
)

func TestFittedRates(t *testing.T) {
	const wan, lan = config.PresetWAN, config.PresetLAN
	for _, x := range []struct {
		preset                    config.Preset
		f, k                      int
		mbit                      Uplink
		paced, unpaced, proposals int
		checked                   bool
	}{
		{wan, 1, 0, 10, 284, 162, 17, true}, {wan, 1, 1, 10, 134, 97, 17, true}, {wan, 2, 0, 10, 111, 81, 17, true},
		{wan, 1, 0, 50, 1424, 813, 17, true}, {wan, 1, 0, 20, 569, 325, 17, false}, {wan, 0, 1, 10, 244, 244, 17, false},
		{wan, 3, 0, 10, 54, 54, 17, false}, {wan, 4, 0, 10, 40, 40, 11, false}, {wan, 5, 0, 10, 32, 32, 7, false},
		{wan, 21, 0, 10, 16, 16, 1, false},
		{lan, 2, 0, 100, 813, 813, 190, false}, // gets the named_bytes of wan
	} {
		c, u := cluster(x.preset, x.f, x.k), x.mbit*Mbit
		for range 2 { // fitting again changes nothing
			c.Limits = Fit(c, u)
			if l := c.Limits; l.OriginRate != x.paced*kib || FitUnpaced(c, u).OriginRate != x.unpaced*kib ||
				l.ProposalRate != x.proposals || Checked(c, u) != x.checked {
				t.Errorf("%+v: got %+v, checked: %t", x, c.Rates(), Checked(c, u))
			}
		}
	}
}

// Admission does not know the uplink, and passes Ample.
func TestHigherRateKeepsThePublishedLoad(t *testing.T) {
	for _, size := range [][2]int{{1, 0}, {1, 1}, {2, 0}} {
		for u := Slowest; u <= 300*Mbit; u += Mbit {
			low := cluster(config.PresetWAN, size[0], size[1])
			high, paced := low, config.Network{UplinkBits: u.PacedBits()}
			low.Limits, high.Limits = FitUnpaced(low, u), Fit(high, u)
			want := low.Limits.OriginRate / 100 * 72
			for i, got := range []Load{Paced(low, u, config.Network{}), Paced(low, Ample(low), paced),
				UnderAttack(high, u), Paced(high, u, paced), Paced(high, Ample(high), paced)} {
				if got.Bytes != want {
					t.Fatalf("f, k = %v, %d Mbit/s, case %d: got %d, want %d", size, u.Mbits(), i, got.Bytes, want)
				}
			}
		}
	}
}
