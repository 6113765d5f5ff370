package store

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

func tokenOf(user byte, n int) (id TokenID) {
	id[0] = user
	binary.BigEndian.PutUint64(id[8:], uint64(n))
	return id
}

func TestTokenUsesAreReplicated(t *testing.T) {
	g := newGroup(t, 2)
	g.now = g.now.AddDate(10, 0, 0) // ordered time is far ahead of the frontends' clocks
	const hour = 3600 * second
	report := func(now int64, uses ...TokenUse) {
		t.Helper()
		if o := g.execute(ExtendTokens(now, uses)); o.Err != nil {
			t.Fatal(o.Err)
		}
		g.same()
	}
	report(hour, TokenUse{tokenOf(3, 0), hour, 2 * hour}) // the clock of the later reports is an hour behind
	report(0, TokenUse{tokenOf(1, 0), math.MaxInt64, math.MaxInt64}, TokenUse{tokenOf(1, 1), -1000 * hour, math.MaxInt64})
	for i := range int64(100) {
		report(i, TokenUse{tokenOf(2, int(i)), i, i + 20})
	}
	all := g.replicas[1].Tokens().All()
	if len(all) < 20 || len(all) > 30 || all[0].ID[0] != 2 || all[len(all)-2].Expires != 119 ||
		all[len(all)-1].ID[0] != 3 {
		t.Errorf("want the last 20 to 30 uses, have %v", all)
	}
	for _, bad := range []Request{ExtendTokens(0, make([]TokenUse, TokensPerRequest+1)), append(ExtendTokens(0, nil), 0),
		{tokensKind, 0, 1, 1, 0, 0, 0}} {
		if o := g.execute(bad); !errors.Is(o.Err, errNoRequest) {
			t.Errorf("%.20x: %v", bad, o.Err)
		}
	}
	g.version = 0
	for _, r := range []Request{ExtendTokens(0, all), Announce(Frontend{}), Withdraw()} {
		if o := g.execute(r); !errors.Is(o.Err, ErrVersion) || len(g.front.Tokens().All())+len(g.front.Frontends()) > 0 {
			t.Errorf("version 0: %v", o.Err)
		}
	}
}

func TestOneUserCannotDisplaceTheTokensOfOthers(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	var table Tokens
	table.Put(0, TokenUse{tokenOf(1, 0), 0, math.MaxInt64})
	for i := range int64(MaxTokens + 1) {
		table.Put(i, TokenUse{tokenOf(2, int(i)), i, math.MaxInt64})
	}
	table.Put(MaxTokens, TokenUse{tokenOf(3, 0), MaxTokens, math.MaxInt64})
	for id, want := range map[TokenID]bool{
		tokenOf(1, 0): true, tokenOf(2, 0): false, tokenOf(2, MaxTokens): true, tokenOf(3, 0): true,
	} {
		if kept := table.Get(id).ID == id; kept != want || len(table.uses) > MaxTokens {
			t.Errorf("%x: kept %v, among %d", id, kept, len(table.uses))
		}
	}
}

func TestFrontendsAreListedWhileTheyRun(t *testing.T) {
	g := newGroup(t, 2)
	g.version = 1
	expect := func(names ...string) {
		t.Helper()
		g.same()
		var got []string
		for _, f := range g.replicas[1].Frontends() {
			got = append(got, f.Name+" "+strings.Join(f.URLs, " "))
		}
		if !slices.Equal(got, names) {
			t.Fatalf("%q, want %q", got, names)
		}
	}
	g.execute(Announce(Frontend{Name: "a", URLs: []string{"http://old:1"}}))
	g.execute(Announce(Frontend{Name: "a", URLs: []string{"https://new:1"}}))
	for _, bad := range []Frontend{
		{Name: "\x1b[2J"}, {Name: "\xff"}, {Host: strings.Repeat("h", frontendTextBytes+1)},
		{URLs: []string{"unix:///run/other.sock"}}, {URLs: slices.Repeat([]string{"http://a:1"}, frontendURLs+1)},
	} {
		if o := g.execute(Announce(bad)); !errors.Is(o.Err, errNoRequest) {
			t.Errorf("%+v: %v", bad, o.Err)
		}
	}
	g.pass(FrontendLifetime)
	expect("a https://new:1")
	g.pass(time.Millisecond)
	expect()
	g.execute(Announce(Frontend{Name: "b"}))
	expect("b ")
	g.execute(Withdraw())
	expect()

	for i := range MaxFrontends + 1 {
		o := g.front.announce(call{front: [32]byte{byte(i), byte(i >> 8)}}, codec.NewReader(Announce(Frontend{})[1:]))
		if errors.Is(o.Err, ErrFrontendsFull) != (i == MaxFrontends) {
			t.Fatalf("frontend %d: %v", i, o.Err)
		}
	}
}

// Withdraw is the request by which a frontend of release 4 removes its entry when it stops. Only version 1 accepts it.
func Withdraw() Request {
	w := codec.Writer{frontendKind}
	w.Bool(false)
	return Request(w)
}
