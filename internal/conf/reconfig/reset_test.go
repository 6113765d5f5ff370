package reconfig_test

import (
	"crypto/ed25519"
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// forgetful is a configuration of four replicas that may begin anew.
func forgetful(t *testing.T, policy config.ResetPolicy) config.Cluster {
	t.Helper()
	c := cluster(t, 1, 0)
	c.Rules, c.Reset = config.NewestRules, policy
	return c
}

func resign(c config.Cluster, ids ...int) (n reconfig.Notice) {
	for _, id := range ids {
		n.Resigned = append(n.Resigned, reconfig.Resign(key(fmt.Sprintf("r%d", id)), c, id))
	}
	return n
}

// TestRoll: f+k+1 resignations make the others give up, and a quorum's begin the next epoch. Those that are
// repeated, forged, or of another epoch count for nothing.
func TestRoll(t *testing.T) {
	t.Parallel()
	c := forgetful(t, config.ResetAutomatic)
	roll, err := reconfig.NewRoll(c, reconfig.Operators{})
	if err != nil {
		t.Fatal(err)
	}
	expect := func(what string, n reconfig.Notice, givesUp, begins bool) {
		t.Helper()
		roll.Hear(n)
		if _, b := roll.Begins(); roll.GivesUp() != givesUp || b != begins {
			t.Errorf("%s: gives up %v, begins %v; %s", what, roll.GivesUp(), b, roll.Lacks())
		}
	}
	expect("one", resign(c, 2), false, false)
	expect("the same again", resign(c, 2, 2, 2), false, false)
	forged := resign(c, 2, 2)
	forged.Resigned[0].Replica, forged.Resigned[1].Replica = 3, 9
	expect("in the name of others", forged, false, false)
	earlier, other := c, c
	earlier.Epoch--
	other.ID[0]++
	expect("of another epoch", resign(earlier, 3, 4), false, false)
	expect("of another cluster", resign(other, 3, 4), false, false)
	expect("two", resign(c, 4), true, false)
	expect("three", resign(c, 1), true, true)

	d, _ := roll.Begins()
	again, err := reconfig.ParseDocument(d.Encode())
	if err != nil || again.Digest() != d.Digest() || again.Check(c, reconfig.Operators{}) != nil {
		t.Fatalf("%v, %v", err, again.Check(c, reconfig.Operators{}))
	}
	other4, _ := reconfig.NewRoll(c, reconfig.Operators{})
	other4.Hear(resign(c, 2, 3, 4))
	if same, _ := other4.Begins(); same.Digest() != d.Digest() {
		t.Error("the reset has another name where others have been heard")
	}
	again.Change.Reset.Resigned = again.Change.Reset.Resigned[:2]
	err = again.Check(c, reconfig.Operators{})
	if err == nil || !strings.Contains(err.Error(), "2 of the 3 required replicas") {
		t.Error(err)
	}
	next, operators, err := reconfig.Follow(c, reconfig.Operators{Quorum: 1}, []*reconfig.Document{d})
	if err != nil || next.Epoch != c.Epoch+1 || operators.Quorum != 1 {
		t.Errorf("%v: epoch %d, %+v", err, next.Epoch, operators)
	}
}

// TestRollOfOperators: where they have a say, nothing happens before enough of them have said so, for this
// epoch.
func TestRollOfOperators(t *testing.T) {
	t.Parallel()
	c := forgetful(t, config.ResetOperator)
	who := []ed25519.PrivateKey{key("ann"), key("bob"), key("eve")}
	operators := operators(2, "ann", "bob")
	roll, err := reconfig.NewRoll(c, operators)
	if err != nil {
		t.Fatal(err)
	}
	roll.Hear(resign(c, 1, 2, 3, 4))
	earlier := c
	earlier.Epoch--
	for i, n := range []reconfig.Notice{{}, reconfig.Consent(who[0], c), reconfig.Consent(who[0], c),
		reconfig.Consent(who[1], earlier), reconfig.Consent(who[2], c)} {
		roll.Hear(n)
		if _, begins := roll.Begins(); begins || roll.GivesUp() {
			t.Errorf("%d: it begins by the word of one operator of two", i)
		}
	}
	roll.Hear(reconfig.Consent(who[1], c))
	d, begins := roll.Begins()
	if !begins || d.Check(c, operators) != nil {
		t.Fatalf("%s: %v", roll.Lacks(), d.Check(c, operators))
	}
	if err := d.Check(c, reconfig.Operators{Quorum: 1, Keys: operators.Keys[:1]}); err != nil {
		t.Error(err)
	}
	if _, err := reconfig.NewRoll(config.Cluster{F: 1}, operators); err == nil {
		t.Error("a cluster begins anew that must not")
	}
}
