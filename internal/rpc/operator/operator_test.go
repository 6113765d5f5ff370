package operator_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/quota"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// member is a replica that answers what a test wants.
type member struct {
	state  operator.State
	vote   func(*reconfig.Document) (reconfig.Vote, error)
	decide func(context.Context, []byte) (uint64, error)
	chain  []*reconfig.Document
}

func (m *member) State() operator.State                                { return m.state }
func (m *member) Vote(d *reconfig.Document) (reconfig.Vote, error)     { return m.vote(d) }
func (m *member) Decide(ctx context.Context, b []byte) (uint64, error) { return m.decide(ctx, b) }
func (m *member) Chain(after uint32) (later []*reconfig.Document) {
	for _, d := range m.chain {
		if d.Change.Epoch > after {
			later = append(later, d)
		}
	}
	return later
}

func (m *member) Find(change [32]byte) *reconfig.Document {
	for _, d := range m.chain {
		if d.Digest() == change {
			return d
		}
	}
	return nil
}

// serve runs the port of a replica; m is nil for one whose program does not know changes.
func serve(t *testing.T, m operator.Member) *gatewaytest.Replica {
	t.Helper()
	c := gatewaytest.New(t, group.MustNew(0, 0), func(_ group.ID, cfg *gateway.Config) {
		cfg.Admit = func(wire.ClientID) bool { return false } // operators are no clients
		if m != nil {
			cfg.Operator = func(conn net.Conn) { _ = operator.Serve(conn, m) }
		}
	})
	return c.Replicas[0]
}

func dial(t *testing.T, r *gatewaytest.Replica) (*operator.Conn, error) {
	t.Helper()
	c, err := operator.Dial(t.Context(), r.Address, r.Key.Public().(ed25519.PublicKey), gatewaytest.Key("alice"))
	if err == nil {
		t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func mustDial(t *testing.T, r *gatewaytest.Replica) *operator.Conn {
	t.Helper()
	c, err := dial(t, r)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func operators(name string) reconfig.Operators {
	return reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{gatewaytest.Key(name).Public().(ed25519.PublicKey)}}
}

// document is a change to an epoch, which alice has signed.
func document(t *testing.T, epoch uint32, clients ...[32]byte) *reconfig.Document {
	t.Helper()
	replicas, err := config.Layout(group.MustNew(0, 0), config.BasePort, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	replicas[0].PublicKey = gatewaytest.Key("r1").Public().(ed25519.PublicKey)
	next := config.Cluster{Name: "test", ID: [32]byte{1}, Epoch: epoch, Auth: config.AuthReplica,
		Verification: config.VerificationRule, Limits: config.DefaultLimits(), Replicas: replicas,
		Clients: clients}
	d, err := reconfig.NewDocument(reconfig.Change{Cluster: next.ID, Epoch: epoch, Next: next, Until: time.Unix(1e9, 0),
		Operators: operators("alice")})
	if err != nil {
		t.Fatal(err)
	}
	d.Sign(gatewaytest.Key("alice"))
	return d
}

// TestQuestions asks everything.
func TestQuestions(t *testing.T) {
	t.Parallel()
	alice := operators("alice")
	d := document(t, 2)
	voted := reconfig.Vote{Replica: 1, Signature: [64]byte{1, 2, 3}}
	m := &member{
		state: operator.State{Replica: 1, Epoch: 7, Config: [32]byte{9}, Version: "v2", Rules: 2, Operators: &alice,
			Connected: []int{2, 3}, Executed: 1 << 60, Ending: 5},
		vote: func(got *reconfig.Document) (reconfig.Vote, error) {
			if got.Digest() != d.Digest() {
				return reconfig.Vote{}, errors.New("another change")
			}
			return voted, nil
		},
		decide: func(_ context.Context, b []byte) (uint64, error) {
			if string(b) != "yes" {
				return 0, errors.New("no decision")
			}
			return 42, nil
		},
	}
	for epoch := uint32(2); epoch < 100; epoch++ {
		m.chain = append(m.chain, document(t, epoch))
	}
	c := mustDial(t, serve(t, m))
	if s, err := c.State(t.Context()); err != nil || !reflect.DeepEqual(s, m.state) {
		t.Errorf("%v: %+v", err, s)
	}
	if v, err := c.Vote(t.Context(), d); err != nil || v != voted {
		t.Errorf("%v: %+v", err, v)
	}
	if n, err := c.Decide(t.Context(), []byte("yes")); err != nil || n != 42 {
		t.Errorf("%v: %d", err, n)
	}
	if _, err := c.Decide(t.Context(), []byte("x")); err == nil || err.Error() != "no decision" {
		t.Errorf("%v", err)
	}
	if got, err := c.Chain(t.Context(), 40); err != nil || !reflect.DeepEqual(got, m.chain[39:]) {
		t.Errorf("%v: %d changes", err, len(got))
	}
	if got, err := c.Chain(t.Context(), 99); err != nil || len(got) != 0 {
		t.Errorf("%v: %d changes", err, len(got))
	}
	if got, err := c.Find(t.Context(), m.chain[1].Digest()); err != nil || !reflect.DeepEqual(got, m.chain[1]) {
		t.Errorf("%v: %+v", err, got)
	}
	if got, err := c.Find(t.Context(), [32]byte{1}); err != nil || got != nil {
		t.Errorf("%v: %+v is a change that nobody knows", err, got)
	}
}

// voter is a member that has stored a change.
type voter struct {
	*member
	stored *reconfig.Document
}

func (v voter) Find([32]byte) *reconfig.Document { return v.stored }

// The holder of a signed change can submit it, so only members get one that is not committed.
func TestPendingChangeIsShownOnlyToMembers(t *testing.T) {
	t.Parallel()
	d := document(t, 2)
	for name, test := range map[string]struct {
		state  operator.State
		member string // "alice" asks
		shown  bool
	}{
		"pending":              {operator.State{Epoch: 1}, "r1", false},
		"another is committed": {operator.State{Epoch: 1, Ending: 5, EndingBy: operator.Digest{1}}, "r1", false},
		"pending, to a member": {operator.State{Epoch: 1}, "alice", true},
		"committed":            {operator.State{Epoch: 1, Ending: 5, EndingBy: d.Digest()}, "r1", true},
		"begun":                {operator.State{Epoch: 2}, "r1", true},
		"another has begun":    {operator.State{Epoch: 2}, "r1", false},
	} {
		server := operator.NewServer(config.Cluster{Replicas: []config.Replica{
			{ID: 1, PublicKey: gatewaytest.Key(test.member).Public().(ed25519.PublicKey)}}})
		m := voter{&member{state: test.state}, d}
		switch name {
		case "begun":
			m.chain = append(m.chain, d)
		case "another has begun":
			m.chain = append(m.chain, document(t, 2, [32]byte{7}))
		}
		c := gatewaytest.New(t, group.MustNew(0, 0), func(_ group.ID, cfg *gateway.Config) {
			cfg.Operator = func(conn net.Conn) { _ = server.Serve(conn, m, quota.Party{}, nil) }
		})
		got, err := mustDial(t, c.Replicas[0]).Find(t.Context(), d.Digest())
		if err != nil || (got != nil) != test.shown {
			t.Errorf("%s: got %v, %v", name, got, err)
		}
	}
}

// TestLargeChange: a change with thousands of clients gets through, too.
func TestLargeChange(t *testing.T) {
	t.Parallel()
	clients := make([][32]byte, 3000)
	for i := range clients {
		clients[i] = [32]byte{1, byte(i), byte(i >> 8)}
	}
	d := document(t, 2, clients...)
	if d.Size() < 2*operator.SmallFrame {
		t.Fatalf("%d bytes are not many", d.Size())
	}
	alice := operators("alice")
	m := &member{state: operator.State{Operators: &alice}, chain: []*reconfig.Document{d},
		vote: func(got *reconfig.Document) (reconfig.Vote, error) {
			return reconfig.Vote{Replica: len(got.Change.Next.Clients)}, nil
		}}
	c := mustDial(t, serve(t, m))
	if v, err := c.Vote(t.Context(), d); err != nil || v.Replica != len(clients) {
		t.Errorf("%v: %d clients", err, v.Replica)
	}
	if got, err := c.Chain(t.Context(), 0); err != nil || len(got) != 1 || got[0].Digest() != d.Digest() {
		t.Errorf("%v: %d changes", err, len(got))
	}
}

// TestStrangersChange: a change that no operator of the cluster has signed does not reach the replica.
func TestStrangersChange(t *testing.T) {
	t.Parallel()
	for want, who := range map[string]*reconfig.Operators{
		"no operators": nil, "is not an operator": new(operators("bob")),
	} {
		m := &member{state: operator.State{Operators: who}, vote: func(*reconfig.Document) (reconfig.Vote, error) {
			return reconfig.Vote{}, errors.New("it has reached the replica")
		}}
		if _, err := mustDial(t, serve(t, m)).Vote(t.Context(), document(t, 2)); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%v, want: %s", err, want)
		}
	}
}

// TestWrongPort: a dial fails at a port that lacks the protocol, has another key, or is closed.
func TestWrongPort(t *testing.T) {
	t.Parallel()
	r := serve(t, nil)
	if _, err := dial(t, r); err == nil || !strings.Contains(err.Error(), "no application protocol") {
		t.Errorf("%v", err)
	}
	otherKey := gatewaytest.Key("mallory").Public().(ed25519.PublicKey)
	_, err := operator.Dial(t.Context(), serve(t, &member{}).Address, otherKey, gatewaytest.Key("alice"))
	if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("%x", otherKey)) {
		t.Errorf("%v", err)
	}
	r.Close()
	if _, err := dial(t, r); err == nil || errors.Is(err, operator.ErrOlder) {
		t.Errorf("%v", err)
	}
}

// TestNobodyWaits: a decision that takes long is given up when the connection ends, from either side.
func TestNobodyWaits(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*gatewaytest.Replica, context.CancelFunc){
		"the caller gives up": func(_ *gatewaytest.Replica, cancel context.CancelFunc) { cancel() },
		"the replica stops":   func(r *gatewaytest.Replica, _ context.CancelFunc) { r.Close() },
	} {
		asked, given := make(chan struct{}), make(chan error, 1)
		m := &member{decide: func(ctx context.Context, _ []byte) (uint64, error) {
			close(asked)
			<-ctx.Done()
			given <- ctx.Err()
			return 0, ctx.Err()
		}}
		r := serve(t, m)
		c := mustDial(t, r)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() {
			<-asked
			end(r, cancel)
		}()
		if _, err := c.Decide(ctx, nil); err == nil {
			t.Errorf("%s: an answer came", name)
		}
		if err := <-given; !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
