package operator

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sys/quota"
)

// checker answers every kind of question with the checks of package reconfig, as a replica does.
type checker struct {
	cluster   config.Cluster
	operators reconfig.Operators
	change    *reconfig.Document
}

func newChecker(f *testing.F) *checker {
	public := func(name string) ed25519.PublicKey { return gatewaytest.Key(name).Public().(ed25519.PublicKey) }
	replicas, err := config.Layout(group.MustNew(0, 0), config.BasePort, nil, "")
	if err != nil {
		f.Fatal(err)
	}
	replicas[0].PublicKey = public("r1")
	c := &checker{operators: reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public("alice")}},
		cluster: config.Cluster{Name: "test", ID: [32]byte{1}, Epoch: 1, Auth: config.AuthReplica, AnyClient: true,
			Verification: config.VerificationRule, Limits: config.DefaultLimits(), Replicas: replicas}}
	c.change, err = reconfig.NewDocument(reconfig.Change{Cluster: c.cluster.ID, Epoch: 2, Before: c.cluster.Digest(),
		Next: reconfig.AfterReset(c.cluster), Until: time.Unix(1e9, 0), Operators: c.operators})
	if err != nil {
		f.Fatal(err)
	}
	c.change.Sign(gatewaytest.Key("alice"))
	return c
}

func (c *checker) State() State                      { return State{Operators: &c.operators} }
func (c *checker) Chain(uint32) []*reconfig.Document { return []*reconfig.Document{c.change} }
func (c *checker) Find([32]byte) *reconfig.Document  { return nil }
func (c *checker) Attest(uint64) Attested            { return Attested{} }

func (c *checker) Admit(net.Conn, [32]byte) (Admission, func(*bufio.Reader)) {
	return Admission{Refused: "no readers"}, nil
}

func (c *checker) Vote(d *reconfig.Document) (reconfig.Vote, error) {
	return reconfig.Vote{}, d.CheckVote(c.cluster, c.operators)
}

func (c *checker) Survive(d *reconfig.Document) (func(), error) {
	return nil, d.CheckVote(c.cluster, c.operators)
}

func (c *checker) Offer(d *reconfig.Document) error { return d.CheckVote(c.cluster, c.operators) }
func (c *checker) Complete([32]byte, []byte) error  { return nil }

func (c *checker) Accept(d *reconfig.Document, _ reconfig.Response) (func(), error) {
	return c.Survive(d)
}

func (c *checker) Decide(context.Context, []byte) (uint64, error) {
	return 0, errors.New("it is no decision") // reconfig.FuzzDecision covers the payload
}

func (c *checker) Seal(_ context.Context, a reconfig.Appeal) (Sealed, error) {
	return Sealed{}, a.Check(c.cluster, c.operators)
}

func (c *checker) Renew(text []byte, challenge [32]byte, proof []byte) (reconfig.Vote, error) {
	_, err := reconfig.ParseRenewal(text, c.cluster, challenge, proof)
	return reconfig.Vote{}, err
}

func (c *checker) Reset(_ uint32, heard reconfig.Notice) (reconfig.Notice, error) {
	cluster := c.cluster
	cluster.Reset = config.ResetAutomatic
	roll, err := reconfig.NewRoll(cluster, c.operators)
	if err != nil {
		return heard, err
	}
	roll.Hear(heard)
	return roll.Notice(), nil
}

func (c *checker) notice() *notice {
	n := reconfig.Consent(gatewaytest.Key("alice"), c.cluster)
	n.Resigned = append(n.Resigned, reconfig.Resign(gatewaytest.Key("r1"), c.cluster, 1))
	return &notice{1, n.Text()}
}

func framed(text []byte) []byte {
	return append(binary.LittleEndian.AppendUint32(nil, uint32(len(text))), text...)
}

func body(f *testing.F, v any) []byte {
	text, err := json.Marshal(v)
	if err != nil {
		f.Fatal(err)
	}
	return text
}

// FuzzQuestions: after any question and any further bytes the server ends, has given the question one well-formed
// answer, has charged for every byte of its answers, and holds no slot.
func FuzzQuestions(f *testing.F) {
	c := newChecker(f)
	signed := reconfig.NewAppeal(gatewaytest.Key("alice"), c.cluster)
	for _, q := range []question{{Ask: askState}, {Ask: askChain, After: 1}, {Ask: askAttest, Ordinal: 1},
		{Ask: askFind, Digest: &Digest{1}}, {Ask: askRead, Digest: &Digest{1}}, {Ask: askDecide, Decision: []byte{1}},
		{Ask: askVote, Change: c.change.Encode()}, {Ask: askSurvive, Change: c.change.Encode()},
		{Ask: askRenew, Change: c.change.Encode(), Proof: []byte{1}}, {Ask: askReset, Reset: c.notice()},
		{Ask: askSeal, Appeal: &appeal{signed.Operator, signed.Signature}}, {Ask: askOffer, Change: c.change.Encode()},
	} {
		f.Add(body(f, q), []byte{0, 0, 2, 0, '{'})
	}
	challenge := framed(body(f, question{Ask: askChallenge}))
	f.Fuzz(func(t *testing.T, text, rest []byte) {
		synctest.Test(t, func(t *testing.T) { // the server's timeouts end the conversation
			s := NewServer(c.cluster)
			here, there := net.Pipe()
			defer here.Close()
			go func() { _ = s.Serve(there, c, quota.Party{}, nil) }()
			go func() { _, _ = here.Write(bytes.Join([][]byte{challenge, framed(text), rest}, nil)) }()
			all, _ := io.ReadAll(here)
			answers := 0
			for in := bytes.NewBuffer(all); in.Len() > 0; answers++ {
				size, err := readSize(in)
				var a answer
				if err != nil || size > smallFrame || json.Unmarshal(in.Next(size), &a) != nil || a.Version != version {
					t.Fatalf("malformed answer in %q", all)
				}
			}
			synctest.Wait()
			if answers < 2 || s.Charged() < int64(len(text)+len(all)) || len(s.large.holders)+len(s.large.queue) > 0 {
				t.Errorf("%d answers, %d charged, slots %v", answers, s.Charged(), s.large.holders)
			}
		})
	})
}

// FuzzAnswers: whatever a replica answers, each method of Conn returns, with a short error if any.
func FuzzAnswers(f *testing.F) {
	c := newChecker(f)
	state := c.State()
	f.Add(body(f, answer{State: &state, Signature: make([]byte, 64), Sealed: &Sealed{}, Attested: &Attested{},
		Challenge: &Digest{}, Reset: c.notice(), Admission: &Admission{Refused: "no"}}))
	f.Add(body(f, answer{Change: c.change.Encode()}))
	f.Add(body(f, answer{Error: "no", Later: true}))
	f.Fuzz(func(t *testing.T, text []byte) {
		ctx := t.Context()
		sign := func(b []byte) ([]byte, error) { return b, nil }
		for i, ask := range []func(*Conn) error{
			func(conn *Conn) error { _, err := conn.State(ctx); return err },
			func(conn *Conn) error { _, err := conn.Renew(ctx, c.change, sign); return err },
			func(conn *Conn) error { _, err := conn.Chain(ctx, 0); return err },
			func(conn *Conn) error { _, err := conn.Find(ctx, c.change.Digest()); return err },
			func(conn *Conn) error { _, err := conn.Seal(ctx, reconfig.Appeal{}); return err },
			func(conn *Conn) error { _, err := conn.Session(ctx, 1); return err },
			func(conn *Conn) error { _, err := conn.Attest(ctx, 1); return err },
			func(conn *Conn) error { _, err := conn.Reset(ctx, 1, reconfig.Notice{}); return err },
			func(conn *Conn) error { _, _, _, err := conn.Read(ctx, [32]byte{}); return err },
		} {
			answers := bufio.NewReader(bytes.NewReader(bytes.Repeat(framed(text), 2)))
			if err := ask(newConn(discard{}, discard{}, answers, "")); err != nil && len(err.Error()) > 1<<17 {
				t.Errorf("method %d: an error of %d bytes", i, len(err.Error()))
			}
		}
	})
}

// discard is a connection that accepts every write.
type discard struct{ net.Conn }

func (discard) Write(b []byte) (int, error)      { return len(b), nil }
func (discard) Close() error                     { return nil }
func (discard) SetReadDeadline(time.Time) error  { return nil }
func (discard) SetWriteDeadline(time.Time) error { return nil }
