package addressbook

import (
	"bytes"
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

func wantSaved(t *testing.T, b *Book, c config.Cluster, want string) {
	t.Helper()
	text := b.Rewrite(c.Encode())
	saved, err := config.ParseCluster("saved", text)
	var got []string
	for _, r := range saved.Replicas {
		got = append(got, r.ClientAddress)
	}
	if err != nil || strings.Join(got, " ") != want {
		t.Errorf("saved %v, want %s (error: %v)", got, want, err)
	}
	if read := parse(text); !bytes.Equal(read.Announced(saved).Encode(), c.Encode()) ||
		!bytes.Equal(read.Rewrite(text), text) {
		t.Errorf("an address is lost after a restart from\n%s", text)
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

// Earlier releases read only the value, and the old address may answer only until the replica restarts.
func TestMovedMemberIsSavedWithAnnouncedAddress(t *testing.T) {
	for name, before := range map[string]string{"unconfirmed": "", "direct": "own", "local": "old"} {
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
				b = parse(b.Rewrite(next.Encode()))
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
		"real:1 own:2 own:3 own:1": func(r []config.Replica) { r[3] = newcomer("own:1") },
	} {
		b, next := New(cluster("own"), nil), cluster("real")
		b.Enter(next, true)
		edit(next.Replicas)
		b.Enter(next, false)
		wantSaved(t, b, next, want)
	}
}

func TestEditedComments(t *testing.T) {
	const valid = `# local address; replicas need "real:1"`
	for _, comment := range []string{valid, valid[:len(valid)-1], `# replicas need "own:1"; also try ""`,
		`# replicas need "own:1"; also try "own:1"`, `# tunnel`,
		`# direct address; replicas need "real:1"`, `# local address; replicas need "\n"`} {
		want := []string{"own:1"}
		if comment == valid {
			want = append(want, "real:1")
		}
		text := strings.Replace(string(cluster("own").Encode()), `"own:1"`, `"own:1" `+comment, 1)
		for _, text := range []string{text, "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")} {
			if got := parse([]byte(text)).Candidates(key(1), "own:1"); !slices.Equal(got, want) {
				t.Errorf("%s gives %q, want %q", comment, got, want)
			}
		}
	}
}

func TestEditedAddressOfAMovedMemberIsKept(t *testing.T) {
	b, next := New(cluster("own"), nil), cluster("real")
	next.Epoch = 2
	b.Enter(next, false)
	b.authenticated(key(1), "real:1")
	b = parse([]byte(strings.Replace(string(b.Rewrite(next.Encode())), `= "real:1"`, `= "tunnel:1"`, 1)))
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
