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
		{wan, 1, 0, 10, 284, 162, 17, true}, {wan, 1, 1, 10, 134, 97, 17, true}, {wan, 2, 0, 10, 111, 81, 17, false},
		{wan, 1, 0, 50, 1424, 813, 17, true}, {wan, 1, 0, 20, 569, 325, 17, false}, {wan, 0, 1, 10, 244, 244, 17, false},
		{wan, 3, 0, 10, 54, 54, 17, false}, {wan, 4, 0, 10, 40, 40, 11, false}, {wan, 5, 0, 10, 32, 32, 7, false},
		{wan, 21, 0, 10, 16, 16, 1, false},
		{lan, 2, 0, 100, 813, 813, 190, false}, // gets the named_bytes of wan
		{lan, 5, 0, 100, 325, 325, 190, false},
	} {
		c, u := cluster(x.preset, x.f, x.k), x.mbit*Mbit
		c.Auth = config.AuthClient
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

func TestReplicaWithoutPacingKeepsItsLoadAndBaseRate(t *testing.T) {
	low := cluster(config.PresetWAN, 1, 0)
	high, bits := low, Slowest.PacedBits()
	low.Limits, high.Limits = FitCompatible(low, Slowest), Fit(high, Slowest)
	for _, n := range []config.Network{{}, {Overlay: "t"}, {Overlay: "t", UplinkBits: bits},
		{RateBits: 3e6, UplinkBits: bits}} {
		want := Paced(low, Ample(low), config.Network{RateBits: n.RateBits})
		if got := Assured(high, n); got != want || BaseRate(high, n) != 162*kib || UnpacedRate(high, n) != 162*kib {
			t.Errorf("%+v: load %v, want %v; rates %d and %d", n, got, want, BaseRate(high, n), UnpacedRate(high, n))
		}
	}
	if rate := UnpacedRate(high, config.Network{UplinkBits: bits}); rate != 0 {
		t.Errorf("a paced replica asks for a rate of %d", rate)
	}
}

func TestCompatibleRatesDoNotRelyOnPacing(t *testing.T) {
	for _, size := range [][2]int{{1, 0}, {1, 1}, {2, 0}, {5, 0}} {
		for u := Slowest; u <= 300*Mbit; u += Mbit {
			c := cluster(config.PresetWAN, size[0], size[1])
			c.Limits = FitCompatible(c, u)
			overlay := config.Network{Overlay: "t", UplinkBits: u.PacedBits()}
			if BaseRate(c, config.Network{}) != 0 || UnpacedRate(c, overlay) != 0 {
				t.Fatalf("f, k = %v, %d Mbit/s: the rate is mistaken for that of paced uplinks", size, u.Mbits())
			}
		}
	}
}

func TestOtherSettingsAreNotChecked(t *testing.T) {
	for name, change := range map[string]func(*config.Config){
		"":          func(*config.Config) {},
		"unsigned":  func(c *config.Config) { c.Cluster.Auth = config.AuthReplica },
		"bls":       func(c *config.Config) { c.Cluster.Proof = config.ProofBLS },
		"in_flight": func(c *config.Config) { c.Cluster.Limits.InFlight++ },
		"timing":    func(c *config.Config) { c.Node.Timing.Propose *= 2 },
		"suspect":   func(c *config.Config) { c.Node.Suspect.Floor *= 2 },
		"queues":    func(c *config.Config) { c.Node.Queues.RequestBytes++ },
		"tcp":       func(c *config.Config) { c.Node.Network.Datagrams = config.DatagramsOff },
	} {
		c := config.Config{Cluster: cluster(config.PresetWAN, 1, 0), Node: config.WAN()}
		c.Cluster.Auth, c.Cluster.Limits = config.AuthClient, Fit(c.Cluster, Slowest)
		c.Node.Network.UplinkBits = Slowest.PacedBits()
		change(&c)
		if got := Checked(c.Cluster, Slowest) && CheckedNode(c.Node, Slowest); got != (name == "") {
			t.Errorf("change %q: checked is %t", name, got)
		}
	}
}
