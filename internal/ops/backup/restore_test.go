package backup

import (
	"testing"

	"github.com/primebft/prime/config"
)

// TestRestoreRates: a backup from before rules 7 has no rate limits, which must not select those of a LAN.
func TestRestoreRates(t *testing.T) {
	t.Parallel()
	lan, wan := config.DefaultLimits(), config.PresetWAN.Limits(4)
	oldWAN, own := lan, wan
	oldWAN.NamedBytes = config.WANNamedBytes
	own.OriginRate, own.UpdateRate = 1<<20, 5000
	for name, c := range map[string]struct {
		rules              int
		backup, made, want config.Limits
	}{
		"into a WAN cluster":        {6, lan, wan, wan},
		"of a WAN cluster":          {6, oldWAN, lan, wan},
		"with the operator's rates": {6, oldWAN, own, own},
		"of a LAN cluster":          {6, lan, lan, lan},
		"with the backup's rates":   {7, lan, wan, lan},
	} {
		old, made := cluster("r"), cluster("new")
		old.Rules, old.Limits, made.ID, made.Limits = c.rules, c.backup, [32]byte{2}, c.made
		got := must(genuine(t, old, "r", "state").Change(made, anna, false)).Change.Next.Rates()
		if made.Limits = c.want; got != made.Rates() {
			t.Errorf("%s: %+v, want %+v", name, got, made.Rates())
		}
	}
}

// TestRestoreRules: a restore may raise the protocol version, and never lowers it.
func TestRestoreRules(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		backup, made int
		since, want  uint32
	}{
		"stays at 8":    {backup: 8, made: 8},
		"raised":        {backup: 8, made: 9, want: 6},
		"raised before": {backup: 9, made: 9, since: 3, want: 3},
		"always 9":      {backup: 9, made: 9},
		"lowered":       {backup: 9, made: 8},
	} {
		for _, ownSettings := range []bool{false, true} {
			old, made := cluster("r"), cluster("new")
			old.Epoch, old.Rules, old.RulesSince, made.ID, made.Rules = 5, c.backup, c.since, [32]byte{2}, c.made
			d, err := genuine(t, old, "r", "state").Change(made, anna, ownSettings)
			if (err != nil) != (c.made < c.backup) {
				t.Errorf("%s: error %v", name, err)
			} else if err == nil && d.Change.Next.RulesSince != c.want {
				t.Errorf("%s: rules_since = %d, want %d", name, d.Change.Next.RulesSince, c.want)
			}
		}
	}
}
