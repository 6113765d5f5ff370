package store

import (
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

func TestRaisedRevisionHasAtMost14Digits(t *testing.T) {
	for year, want := range map[int]int64{2026: 3_153_600_000_000, 2056: 97_822_080_000_000} {
		g := inCluster(t, 1, time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC), nil)
		if got := g.raise(RaiseAlways, g.now); got != want {
			t.Errorf("in %d: revision %d, want %d", year, got, want)
		}
	}
}

// A store that version 1 has raised to 16 digits gets a higher revision at each restore of the same backup.
func TestLongRevisionKeepsRising(t *testing.T) {
	g := inCluster(t, 1, time.Unix(1_800_000_000, 0), nil)
	g.version = 1
	g.raise(RaiseAlways, g.now)
	g.version = 2
	g.must(put("a", nil, 0))
	backup := saved(t, g.front)
	for id := byte(2); id <= 3; id++ {
		g = inCluster(t, id, g.now.Add(time.Second), backup)
		if got := g.raise(RaiseIfRolledBack, g.now); got != g.now.UnixMicro() {
			t.Errorf("cluster %d: revision %d", id, got)
		}
	}
}

func TestFrontendsStayListed(t *testing.T) {
	g := inCluster(t, 1, time.Unix(1_800_000_000, 0), nil)
	g.execute(Announce(Frontend{Name: "a"}))
	g.execute(Withdraw())
	g.pass(1000 * time.Hour)
	g.raise(RaiseAlways, g.now)
	if list := g.replicas[0].Frontends(); len(list) != 1 || list[0].Name != "a" {
		t.Fatal(list)
	}
	for _, mode := range []RaiseMode{RaiseIfRolledBack, RaiseNever} {
		restored := inCluster(t, 2, g.now, saved(t, g.front))
		if restored.raise(mode, g.now); len(restored.front.Frontends()) > 0 {
			t.Errorf("mode %d: a restored cluster lists the frontends of the original", mode)
		}
	}
}

func TestEntryIsReplacedOnlyInAFullList(t *testing.T) {
	g := newGroup(t, 0)
	g.execute(Announce(Frontend{Name: "a"}))
	expect := func(sender int, r Request, want error, first string) {
		t.Helper()
		o := g.front.announce(call{front: [32]byte{2, byte(sender)}}, codec.NewReader(r[1:]))
		if list := g.front.Frontends(); o.Err != want || list[0].Name != first || len(list) > MaxFrontends {
			t.Fatalf("frontend %d: %v; %d entries from %q on", sender, o.Err, len(list), list[0].Name)
		}
	}
	replacing := AnnounceReplacing(Frontend{Name: "b"}, frontKey)
	for sender := range MaxFrontends - 1 {
		expect(sender, replacing, nil, "a")
	}
	expect(0, replacing, nil, "a")
	expect(MaxFrontends-1, Announce(Frontend{}), ErrFrontendsFull, "a")
	expect(MaxFrontends-1, replacing, nil, "b")
	if g.version = 1; g.execute(replacing).Err != errNoRequest {
		t.Error("version 1 accepts a request of version 2")
	}
}

func TestDisablingAuthenticationEndsTokens(t *testing.T) {
	g := newGroup(t, 1)
	g.version = 1
	g.must(addUser("root"))
	g.must(grantRole("root", "root"))
	first := g.front.View().Stamp("root")
	for _, g.version = range []int{1, 2, 1} {
		if g.must(&pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}}); g.front.View().Stamp("root") != first {
			t.Errorf("the switch to version %d has changed the stamp", g.version)
		}
		g.must(by("root", &pb.InternalRaftRequest{AuthDisable: &pb.AuthDisableRequest{}}))
		restored := inCluster(t, 0, g.now, saved(t, g.front)).front.View().Stamp("root")
		if g.same(); restored != g.front.View().Stamp("root") || (restored != first) != (g.version == 2) {
			t.Errorf("version %d: stamp %x after %x", g.version, restored, first)
		}
	}
}
