package main

import (
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/operator"
)

// Seal implements operator.Survivor.
func (s *seat) Seal(_ context.Context, a reconfig.Appeal) (operator.Sealed, error) {
	if err := a.Check(s.runs, *s.operators); err != nil {
		return operator.Sealed{}, err
	}
	if s.executed == 0 {
		return operator.Sealed{}, errors.New("it has executed nothing")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	sealed := operator.Sealed{Ordinal: s.executed, Digest: sha256.Sum256(fmt.Append(nil, s.executed))}
	s.executed += s.inFlight
	return sealed, nil
}

// Accept implements operator.Survivor.
func (s *seat) Accept(d *reconfig.Document, _ reconfig.Response) (func(), error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.chain) > 0 {
		if begun := s.chain[0]; begun.Digest() != d.Digest() {
			return nil, fmt.Errorf("%x has begun, and %x cannot", begun.Digest(), d.Digest())
		}
		return func() {}, nil
	}
	if err := d.Check(s.runs, *s.operators); err != nil {
		return nil, err
	}
	s.chain = append(s.chain, d)
	return func() {}, nil
}

func (s *seat) Offer(d *reconfig.Document) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.chain) > 0 {
		return nil // Accept decides
	}
	return d.Check(s.runs, *s.operators)
}

func (s *seat) Complete([32]byte, []byte) error { return nil }

// replacements are the arguments that put the ports from the fifth on into the places of replicas.
func (c *changeable) replacements(t *testing.T, ids ...int) (args []string) {
	t.Helper()
	for i, id := range ids {
		r := c.public(4 + i)
		r.ID = id
		file := c.path(group.ID(id).String() + ".public.toml")
		if err := os.WriteFile(file, r.EncodePublic(), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--replace-replica", file)
	}
	return args
}

// TestChangeBySurvivors is the flow of docs/operate/recover-cluster.md for a cluster that has lost too many replicas.
func TestChangeBySurvivors(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 1))
	if r := c.change("--survivors"); r.code != exitFailed || !strings.Contains(r.err, "omit --survivors") {
		t.Errorf("all replicas answer: exit %d\n%s", r.code, r.err)
	}
	c.away(3, 4)
	if r := c.change("--survivors"); r.code != exitFailed || !strings.Contains(r.err, "not a valid cluster size") {
		t.Errorf("two replicas: exit %d\n%s", r.code, r.err)
	}
	args := append(c.replacements(t, 3, 4), "--survivors")
	r := c.change(append(args, "--json")...)
	if r.code != exitDone {
		t.Fatalf("exit %d\n%s", r.code, r.err)
	}
	v := decode[changeView](t, r.out)
	if s := v.Survivors; v.Outcome != "running" || v.Epoch != 2 || s == nil || s.Ordinal != 100 || len(s.Vouched) != 2 ||
		s.GivenUpTo != 0 || s.UnknownMore || len(v.Left) == 0 {
		t.Errorf("%s", r.out)
	}
}

// TestSurvivorsThatDiffer: where too few replicas have the same state, the operator has to name one. What another has
// more is said to be lost.
func TestSurvivorsThatDiffer(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 1))
	c.seats[1].executed = 120
	c.away(3, 4)
	args := append(c.replacements(t, 3, 4), "--survivors")
	if r := c.change(append(args, "--from", "r3")...); r.code != exitUsage ||
		!strings.Contains(r.err, "r3 is not a survivor") {
		t.Errorf("--from r3: exit %d\n%s", r.code, r.err)
	}
	r := c.change(append(args, "--from", "r1", "--out", c.path("first.json"))...)
	says := "ordinals 101 to 120, which r2 executed, will be lost"
	if r.code != exitDone || !strings.Contains(r.err, says) {
		t.Fatalf("exit %d, no %q in\n%s", r.code, says, r.err)
	}
	if r = c.change(append(args, "--from", "r2", "--out", c.path("second.json"))...); r.code != exitDone {
		t.Fatalf("exit %d\n%s", r.code, r.err)
	}
	submit := func(file string) result {
		return command("change", "submit", "--yes", "--dir", c.dir, c.path(file))
	}
	if r = submit("second.json"); r.code != exitDone ||
		!strings.Contains(r.out, "survivors continue after ordinal: 120\n") {
		t.Fatalf("exit %d\n%s%s", r.code, r.out, r.err)
	}
	first, err := clusterdir.ReadChange(c.path("first.json"))
	second, other := clusterdir.ReadChange(c.path("second.json"))
	if err = errors.Join(err, other); err != nil {
		t.Fatal(err)
	}
	begun, late := second.Digest(), first.Digest()
	says = fmt.Sprintf("another change has already begun epoch 2 (%x), so this one (%x) cannot", begun[:8], late[:8])
	if r = submit("first.json"); r.code == exitDone || !strings.Contains(r.err, says) {
		t.Errorf("a second change: exit %d\n%s", r.code, r.err)
	}
}

// TestOrdinalInFlightIsNotGivenUp: an ordinal that a survivor executes after its checkpoint must make it refuse the
// change, so that a repeated command keeps the ordinal. The change must not allow its loss.
func TestOrdinalInFlightIsNotGivenUp(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 1))
	c.seats[0].inFlight = 1
	c.away(3, 4)
	file := c.path("change.json")
	wantResult(t, c.change(append(c.replacements(t, 3, 4), "--survivors", "--out", file)...), exitDone)
	d, err := clusterdir.ReadChange(file)
	if err != nil {
		t.Fatal(err)
	}
	if s := d.Change.Survivors; s.Ordinal != 100 || s.Newest != 100 {
		t.Errorf("the change continues after ordinal %d and discards those up to %d, want 100", s.Ordinal, s.Newest)
	}
}

// TestOnlySurvivorMustRestart checks that the command reports no new epoch while the only survivor that has the change
// must first discard updates.
func TestOnlySurvivorMustRestart(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 1))
	c.seats[1].executed = 120
	c.away(3, 4)
	file := c.path("change.json")
	wantResult(t, c.change(append(c.replacements(t, 3, 4), "--survivors", "--from", "r1", "--out", file)...), exitDone)
	c.away(1)
	r := command("change", "submit", "--yes", "--dir", c.dir, file)
	if r.code != exitFailed || !strings.Contains(r.err, "start epoch 2 only after a restart") {
		t.Errorf("exit %d\n%s%s", r.code, r.out, r.err)
	}
}

// TestRemovedReplicaRefuses checks that a replica that the change replaces cannot make the command fail.
func TestRemovedReplicaRefuses(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 1))
	c.seats[2].changeable = new(changeable)
	c.seats[2].operators = &reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{c.public(5).PublicKey}}
	c.away(4)
	r := c.change(append(c.replacements(t, 3, 4), "--survivors")...)
	if r.code != exitDone || !strings.Contains(r.err, "r3, which the change removes, did not accept it") {
		t.Errorf("exit %d\n%s%s", r.code, r.out, r.err)
	}
}

// TestSurvivorsWithoutTheEndOfTheirLogs: all replicas answer, and yet can decide nothing, because their logs have lost
// their ends. They are survivors, and the command says that ordinals may be missing of which nobody knows.
func TestSurvivorsWithoutTheEndOfTheirLogs(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	for _, s := range c.seats {
		s.doing = "renewing"
	}
	r := c.change("--survivors", "--json")
	if r.code != exitDone {
		t.Fatalf("exit %d\n%s", r.code, r.err)
	}
	v := decode[changeView](t, r.out)
	if s := v.Survivors; s == nil || len(s.Vouched) != 4 || len(s.Forgetful) != 4 || !s.UnknownMore ||
		!strings.Contains(r.err, "ordinals from 101 on were executed") {
		t.Errorf("%s\n%s", r.out, r.err)
	}
	c = serveChangeable(t, group.MustNew(1, 0))
	c.seats[0].doing, c.seats[1].doing = "renewing", "renewing"
	c.away(4)
	r = c.change("--survivors", "--absent", "r4")
	if r.code != exitUsage || !strings.Contains(r.err, "remove or replace r4") || c.changes() > 0 {
		t.Errorf("with one that is away: exit %d\n%s", r.code, r.err)
	}
}

// TestSurvivorsBesideLostDisks: replicas that wait in empty directories respond, but cannot vote for a normal change.
func TestSurvivorsBesideLostDisks(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	for _, s := range c.seats[:3] {
		s.doing, s.executed = "starting", 0
	}
	wantResult(t, c.change("--survivors", "--from", "r4"), exitFailed, "r1 has no state", "r3 has no state",
		"--replace-replica")
	if c.changes() > 0 {
		t.Error("the change was sent")
	}
}

// A forced change that an ordinary one has overtaken does not reach a replica that is still in the previous epoch.
func TestOvertakenForcedChangeIsNotSent(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	file, lagging := c.path("forced.json"), new(changeable)
	c.seats[0].changeable = lagging // r1 does not learn of the others' changes
	for _, s := range c.seats {
		s.doing = "renewing"
	}
	wantResult(t, c.change("--survivors", "--out", file), exitDone)
	c.mu.Lock()
	for _, s := range c.seats[1:] {
		s.doing = "running"
	}
	c.mu.Unlock()
	wantResult(t, c.change("limits.sessions=30000", "--absent", "r1"), exitDone)
	for _, verb := range [][]string{{"submit"}, {"sign", "--operator-key", c.path("operator.key")}} {
		r := command(append(append([]string{"change"}, verb...), "--yes", "--dir", c.dir, file)...)
		if r.code != exitFailed || !strings.Contains(r.err, "has already begun epoch 2") || lagging.changes() > 0 {
			t.Errorf("%s: exit %d, and r1 has accepted %d changes\n%s", verb[0], r.code, lagging.changes(), r.err)
		}
	}
}
