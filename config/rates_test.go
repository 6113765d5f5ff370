package config

import (
	"bytes"
	"strings"
	"testing"
	"time"
)

func TestRates(t *testing.T) {
	t.Parallel()
	c := running(t, 1, 0)
	c.Rules = 7
	if got, want := c.Rates(), (Rates{64 * mib, 80_000, 1000, defaultCheckpointInterval}); got != want {
		t.Errorf("default rates %+v, want %+v", got, want)
	}
	if got := (Cluster{Rules: 7, F: 2, K: 2}).Rates(); got.Origin != 16*mib || got.Updates != 40_000 {
		t.Errorf("default rates of a larger cluster: %+v", got)
	}
	if bytes.Contains(c.EncodeSigned(), []byte("_rate")) {
		t.Error("a configuration without rates has a setting that earlier releases do not know")
	}
	if c.Limits.CheckpointOrdinals = 100; c.Rates().Checkpoint != 0 {
		t.Errorf("frequent checkpoints are postponed by %v", c.Rates().Checkpoint)
	}
	c.Limits = PresetWAN.Limits(4)
	c.Limits.CheckpointInterval = time.Minute
	again, err := ParseCluster(ClusterFile, c.Encode())
	if want := (Rates{406 * kib, 80_000, 17, time.Minute}); err != nil || again.Rates() != want {
		t.Errorf("read %+v, %v; want %+v", again.Rates(), err, want)
	}
	if got := c.Settings()["limits.proposal_rate"]; got != 17 {
		t.Errorf("limits.proposal_rate is shown as %#v", got)
	}
	if c.Rules = 6; c.Rates() != (Rates{}) || len(Problems(c.Validate())) != 3 {
		t.Errorf("rules 6: rates %+v, %v", c.Rates(), c.Validate())
	}
	if rate := PresetWAN.Limits(64).OriginRate; rate < leastOriginRate {
		t.Errorf("the largest cluster gets the invalid rate %d", rate)
	}
}

func TestChangeToRates(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		named             int
		settings          string
		origin, proposals int // 0: the change is refused
	}{
		{0, "rules=7", 64 * mib, 1000},
		{WANNamedBytes, "rules=7", 406 * kib, 17},
		{12 * kib, "rules=7", 64 * mib, 1000},
		{WANNamedBytes, "rules=7 limits.origin_rate=4MiB", 4 * mib, 17},
		{WANNamedBytes, "rules=7 limits.origin_rate=0 limits.proposal_rate=0", 64 * mib, 1000},
		{0, "limits.origin_rate=4MiB", 0, 0},
		{0, "rules=7 limits.origin_rate=10", 0, 0},
		{0, "rules=7 limits.proposal_rate=-1", 0, 0},
	} {
		c := running(t, 1, 0)
		c.Rules, c.Limits.NamedBytes = 6, x.named
		next, err := c.Edit(Edits{Settings: strings.Fields(x.settings)})
		if r := next.Rates(); r.Origin != x.origin || r.Proposals != x.proposals || (err != nil) != (x.origin == 0) {
			t.Errorf("named_bytes %d, %s: rates %+v, %v", x.named, x.settings, r, err)
		}
	}
}
