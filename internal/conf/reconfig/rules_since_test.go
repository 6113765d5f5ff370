package reconfig_test

import (
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestRulesSince: only the epoch in which a raise takes effect is accepted, also if key rotations have delayed it.
func TestRulesSince(t *testing.T) {
	t.Parallel()
	base, who := cluster(t, 1, 0), operators(1, "alice")
	base.Rules = 8
	change := func(running config.Cluster, rules int, since uint32) *reconfig.Document {
		c := next(running)
		c.Next.Rules, c.Next.RulesSince, c.Next.RotatedFrom = rules, since, [32]byte{}
		c.AllowRebase(&running)
		return document(t, c, "alice")
	}
	refused := func(running config.Cluster, d *reconfig.Document) {
		t.Helper()
		if err := d.Check(running, who); err == nil || !strings.Contains(err.Error(), "rules_since") {
			t.Errorf("rules_since = %d after epoch %d: %v", d.Change.Next.RulesSince, running.Epoch, err)
		}
	}
	accepted := func(running config.Cluster, d *reconfig.Document, want uint32) config.Cluster {
		t.Helper()
		if err := d.Check(running, who); err != nil || d.Change.Next.RulesSince != want {
			t.Fatalf("rules_since = %d (error %v), want %d", d.Change.Next.RulesSince, err, want)
		}
		return d.Change.Next
	}
	refused(base, change(base, 9, 0))
	refused(base, change(base, 9, base.Epoch))
	raise := change(base, 9, base.Epoch+1)
	accepted(base, raise, base.Epoch+1)

	delayed := rotated(t, rotated(t, base, 1), 2)
	raised := accepted(delayed, rebased(t, raise, delayed), base.Epoch+3)
	if !reconfig.EqualExceptRotations(raise.Change.Next, raised) {
		t.Error("the delayed raise counts as another change")
	}

	refused(raised, change(raised, 9, 0))
	refused(raised, change(raised, 9, raised.Epoch+1))
	later := rotated(t, raised, 3)
	accepted(later, rebased(t, change(raised, 9, raised.Epoch), later), raised.Epoch)
}
