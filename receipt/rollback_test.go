package receipt_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/receipt"
)

// inDirectory returns the changes as ReadChanges finds them in a replica's directory.
func (h *history) inDirectory(t *testing.T) []receipt.Change {
	dir := t.TempDir()
	chain := must(reconfig.OpenChain(dir))
	for _, d := range h.changes {
		must(0, chain.Begin(d))
	}
	return must(receipt.ReadChanges(dir))
}

// inCompact returns the changes of a compact receipt that has these rosters.
func inCompact(rosters ...succession.Signed) []receipt.Change {
	text := fmt.Sprintf(`{"format":"prime-receipt","version":2,"rosters":["%s"]}`,
		strings.Join(succession.Chain(rosters).Texts(succession.MaxAnnotated), `","`))
	return must(receipt.Read(strings.NewReader(text))).Changes
}

func reread(r *receipt.Receipt) *receipt.Receipt {
	return must(receipt.Read(bytes.NewReader(r.Encode())))
}

type rollbackCase struct {
	trust   receipt.Trust
	changes []receipt.Change
}

// verify checks a true receipt of the first epoch, which has no configuration.
func (c rollbackCase) verify() error {
	r := newHistory().receipt(1, 1, "r1", "r2")
	r.Configuration, r.Changes = nil, c.changes
	_, err := r.Verify(c.trust)
	return err
}

func TestShownRollbackNeverHolds(t *testing.T) {
	t.Parallel()
	at, alone, same := historyAt, members(0, "r1"), func(*reconfig.Change) {}
	old, first, interrupted := at(7).survive(11), at(8).trust(1), at(8).force(false, alone)
	late, lost := at(7).replace(4, "x4", "alice").survive(11), at(8).replace(4, "x4", "alice")
	byBob := at(7).replace(4, "x4", "bob").survive(11).all()
	unsigned := &history{changes: []*reconfig.Document{must(reconfig.NewDocument(interrupted.changes[0].Change))}}
	handedOver := at(7).survive(11).replace(4, "x4", "bob")
	completed, former := at(8).force(true, alone), first // former is a cluster.toml.epoch-1 beside a new operators.toml
	former.Operators = operators("bob").Keys
	for name, c := range map[string]rollbackCase{
		"without a submission key":  {old.trust(1), old.all()},
		"before rules 8":            {old.trust(1), at(7).force(false, alone).all()},
		"no operators are trusted":  {receipt.Trust{Cluster: old.epochs[0]}, old.all()},
		"after a gap":               {old.trust(1), late.all()[1:]},
		"beside a rotation":         {old.trust(1), slices.Concat(at(7).renew(1, "s1", "alice").all(), late.all())},
		"by later operators":        {old.trust(1), byBob},
		"the handover is missing":   {old.trust(1), byBob[1:]},
		"the handover is bypassed":  {old.trust(1), slices.Concat(at(7).renew(1, "s1", "alice").all(), byBob)},
		"beside an invalid copy":    {first, append(unsigned.all(), inCompact(interrupted.roster(2))...)},
		"an unsigned roster":        {first, inCompact(interrupted.roster(2))},
		"a roster by a rotated key": {old.trust(1), inCompact(late.roster(3, "s1"))},
		"by earlier operators":      {handedOver.trust(3), handedOver.all()},
		"newer trusted operators":   {former, completed.inDirectory(t)},
		"its result is trusted":     {interrupted.trust(2), interrupted.all()},
		"in a directory":            {first, interrupted.inDirectory(t)},
		"in a later receipt":        {first, reread(interrupted.receipt(2, 2, "r1")).Changes},
		"in a compact receipt":      {first, inCompact(interrupted.roster(2, "r1"))},
		"base of a later change":    {first, at(8).force(false, alone).change("alice", same).all()},
		"the lost side is trusted":  {lost.trust(2), at(8).force(true, alone).inDirectory(t)},
		"the same with a roster":    {lost.trust(2), inCompact(interrupted.roster(2, "r1", "r2"))},
		"the lost side is proven":   {first, append(inCompact(lost.roster(2, "r2", "r3")), interrupted.inDirectory(t)...)},
		"a reset after a gap":       {old.trust(1), at(7).reset().reset().all()[1:]},
	} {
		if err := c.verify(); !errors.Is(err, receipt.ErrChain) || !errors.Is(err, succession.ErrUnproven) {
			t.Errorf("%s: got %v, want an unproven rollback", name, err)
		}
		c.changes = viaJSON(c.changes)
		if err := c.verify(); !errors.Is(err, succession.ErrUnproven) {
			t.Errorf("%s, stored as JSON: %v", name, err)
		}
	}
}

func TestFalseRollbackIsIgnored(t *testing.T) {
	t.Parallel()
	at := historyAt
	first, real, forged := at(8).trust(1), at(8).replace(4, "x4", "alice"), at(8)
	forged.operators[0] = "mallory"
	forged.survive(11)
	impersonated := must(reconfig.NewDocument(at(8).survive(11).changes[0].Change))
	impersonated.Sign(gatewaytest.Key("mallory"))
	for name, c := range map[string]rollbackCase{
		"abandoned":            {first, at(8).force(false, members(0, "r1")).all()},
		"it keeps the update":  {first, at(8).survive(12).inDirectory(t)},
		"forged":               {first, at(8).begin(impersonated, "alice").inDirectory(t)},
		"forged roster":        {first, inCompact(forged.roster(2, "x1", "x2"))},
		"contradicted":         {real.trust(2), at(8).survive(11).all()},
		"contradicted roster":  {real.trust(2), inCompact(forged.roster(2, "r1"))},
		"contradicted forgery": {real.trust(2), forged.inDirectory(t)},
	} {
		if err := c.verify(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
