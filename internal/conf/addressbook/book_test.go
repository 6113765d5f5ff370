package addressbook

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
)

func key(seed int) ed25519.PublicKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(seed)}, ed25519.SeedSize)).Public().(ed25519.PublicKey)
}

// cluster returns four replicas whose client addresses are host:1 to host:4.
func cluster(host string) config.Cluster {
	c := config.Cluster{Name: "test", ID: [32]byte{1}, Epoch: 1, F: 1, Rules: config.NewestRules,
		Auth: config.AuthReplica, Verification: config.VerificationRule, Limits: config.DefaultLimits()}
	for i, port := range []string{":1", ":2", ":3", ":4"} {
		c.Replicas = append(c.Replicas,
			config.Replica{ID: i + 1, PeerAddress: "peer" + port, ClientAddress: host + port, PublicKey: key(i + 1)})
	}
	return c
}

func parse(t *testing.T, text []byte) *Book {
	t.Helper()
	c, err := config.ParseCluster("saved", text)
	if err != nil {
		t.Fatal(err)
	}
	return New(c, nil)
}

// wantSaved checks the first address of each member in a saved file.
func wantSaved(t *testing.T, b *Book, c config.Cluster, want string) {
	t.Helper()
	text := b.Rewrite(c.Encode())
	saved, err := config.ParseCluster("saved", text)
	var got []string
	for _, r := range saved.Replicas {
		got = append(got, cmp.Or(r.LocalAddress, r.ClientAddress))
	}
	if err != nil || strings.Join(got, " ") != want {
		t.Errorf("saved %v, want %s (error: %v)", got, want, err)
	}
	if !bytes.Equal(saved.Encode(), c.Encode()) || !bytes.Equal(Encode(saved), text) || !bytes.Equal(b.Rewrite(text), text) {
		t.Errorf("an address is lost or repeated after a restart from\n%s", text)
	}
}

// network has the duration of a handshake at each address that does not refuse.
type network map[string]time.Duration

func (n network) dial(b *Book) {
	_, _ = Dial(context.Background(), b, key(1), "real:1", func(ctx context.Context, at string) (string, error) {
		delay, ok := n[at]
		if !ok {
			return "", errors.New("refused")
		}
		select {
		case <-time.After(delay):
		case <-ctx.Done():
		}
		return at, ctx.Err()
	}, func(string) {})
}

// The old address may answer only until the replica restarts. A party without forwarding gets no new setting.
func TestMovedMemberIsSavedWithAnnouncedAddress(t *testing.T) {
	for name, before := range map[string]string{"unconfirmed": "", "direct": "own"} {
		synctest.Test(t, func(t *testing.T) {
			b, next := New(cluster("own"), nil), cluster("real")
			if before != "" {
				b.Enter(cluster(before), true)
			}
			b.Enter(next, false)
			for _, step := range []struct {
				network
				current string
			}{
				{network{"own:1": 0}, "own:1"},
				{network{"own:1": 0, "real:1": 0}, "own:1"},
				{network{"own:1": time.Minute, "real:1": 0}, "real:1"},
				{nil, "real:1"},
				{network{"own:1": time.Minute}, "own:1"},
			} {
				step.dial(b)
				wantSaved(t, b, next, "real:1 real:2 real:3 real:4")
				if got := b.Current(key(1), "real:1"); got != step.current {
					t.Errorf("%s, %v: the current address is %s, want %s", name, step.network, got, step.current)
				}
				text := b.Rewrite(next.Encode())
				b = parse(t, text)
			}
		})
	}
}

func TestFormerAddressLastsOnlyIfNeeded(t *testing.T) {
	for at, candidates := range map[string]int{"real:1": 1, "old:1": 2} {
		b, next := New(cluster("old"), nil), cluster("real")
		b.Enter(cluster("old"), true)
		b.Enter(next, false)
		network{at: 0}.dial(b)
		wantSaved(t, b, next, "real:1 real:2 real:3 real:4")
		if got := b.Candidates(key(1), "real:1"); len(got) != candidates {
			t.Errorf("after a handshake at %s, the addresses are %v", at, got)
		}
	}
}

func TestAlternatingMemberCausesOneWrite(t *testing.T) {
	b, writes := New(cluster("own"), nil), 0
	b.OnSwitch = func() { writes++ }
	b.Enter(cluster("own"), true)
	b.Enter(cluster("real"), false)
	for range 100 {
		network{"own:1": 0}.dial(b)
		network{"real:1": 0}.dial(b)
	}
	if writes != 1 {
		t.Errorf("%d writes, want 1", writes)
	}
}

func TestAddressesFollowMembers(t *testing.T) {
	newcomer := func(at string) config.Replica {
		return config.Replica{ID: 4, PeerAddress: "peer:5", ClientAddress: at, PublicKey: key(5)}
	}
	for want, edit := range map[string]func([]config.Replica){
		"own:1 own:2 own:3 own:4":  func(r []config.Replica) { r[1].PublicKey = key(5) },
		"own:1 own:4 own:3 real:5": func(r []config.Replica) { r[3].ID = 2; r[1], r[3] = r[3], newcomer("real:5") },
		"own:1 own:2 own:3 own:1":  func(r []config.Replica) { r[3] = newcomer("own:1") },
	} {
		b, next := New(cluster("own"), nil), cluster("real")
		b.Enter(next, true)
		edit(next.Replicas)
		b.Enter(next, false)
		wantSaved(t, b, next, want)
	}
}

func TestSettingOutlastsAMove(t *testing.T) {
	given, next := cluster("old"), cluster("real")
	given.Replicas[0].LocalAddress = "own:1"
	wantSaved(t, New(Inherit(next, given), nil), next, "own:1 real:2 real:3 real:4")
	b := New(given, nil)
	b.Enter(next, false)
	network{"real:1": 0}.dial(b)
	wantSaved(t, b, next, "own:1 real:2 real:3 real:4")
	given.Replicas[0].LocalAddress = "edited:1"
	if got := New(given, b).Candidates(key(1), "old:1"); !slices.Equal(got, []string{"edited:1", "old:1"}) {
		t.Errorf("with an edited setting, the addresses are %v", got)
	}
}

func TestSettingsOfALaterVersionAreKept(t *testing.T) {
	c := cluster("real")
	c.Replicas[0].LocalAddress = "own:1"
	const later = "later = true\n"
	if got := New(c, nil).Rewrite(append(c.Encode(), later...)); string(got) != string(Encode(c))+later {
		t.Errorf("saved:\n%s", got)
	}
}

func TestEditedAddressOfAMovedMemberIsKept(t *testing.T) {
	b, next := New(cluster("own"), nil), cluster("real")
	next.Epoch = 2
	b.Enter(next, false)
	b.authenticated(key(1), "real:1")
	b = parse(t, bytes.Replace(b.Rewrite(next.Encode()), []byte(`= "real:1"`), []byte(`= "tunnel:1"`), 1))
	next.Epoch = 3
	b.Enter(next, true)
	if got := strings.Join(b.Candidates(key(1), "real:1"), " "); got != "tunnel:1 real:1" {
		t.Errorf("the addresses are %s", got)
	}
}

// The party's own address answers with another key. The announced one is slow, or silent.
func TestDialAfterAnotherKey(t *testing.T) {
	for delay, want := range map[time.Duration]error{4 * time.Second: nil, time.Hour: ErrOtherKey} {
		synctest.Test(t, func(t *testing.T) {
			b := New(cluster("tunnel"), nil)
			b.Enter(cluster("announced"), true)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			_, err := Dial(ctx, b, key(1), "tunnel:1", func(ctx context.Context, at string) (string, error) {
				if at == "tunnel:1" {
					return "", ErrOtherKey
				}
				select {
				case <-time.After(delay):
					return at, nil
				case <-ctx.Done():
					return "", ctx.Err()
				}
			}, func(string) {})
			if !errors.Is(err, want) || errors.Is(err, context.Canceled) || ctx.Err() != nil {
				t.Errorf("with a delay of %v: %v, want %v before the deadline", delay, err, want)
			}
		})
	}
}
