package operator_test

import (
	"crypto/ed25519"
	"errors"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/memberloop"
)

// port is a port at which nobody answers. Connections to it are told.
func port(t *testing.T) (address string, met chan struct{}) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	met = make(chan struct{}, 100)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			defer c.Close()
			met <- struct{}{}
		}
	}()
	t.Cleanup(func() {
		l.Close()
		<-done
	})
	return l.Addr().String(), met
}

// closed is an address at which nobody listens, and nobody else can: a connection has it.
func closed(t *testing.T) string {
	t.Helper()
	to, _ := port(t)
	c, err := net.Dial("tcp", to)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c.LocalAddr().String()
}

// TestWhereReplicasAreAsked: one replica asks another at its port for replicas or for clients, whichever answers, and
// everybody else at that for clients alone.
func TestWhereReplicasAreAsked(t *testing.T) {
	t.Parallel()
	answers, other := serve(t, &member{}), serve(t, nil)
	silent, met := port(t)
	ask := func(who *operator.Asker, links, clients string) error {
		q := &memberloop.Requests{Own: gatewaytest.Key("r2"), Asker: who}
		defer q.Close()
		to := membership.Peer{ID: 1, Key: string(answers.Key.Public().(ed25519.PublicKey)), Links: links, Clients: clients}
		return q.Ask(t.Context(), &membership.Request{Patience: time.Minute,
			Question: membership.Question{Topic: membership.AskReport, To: to}}).Err
	}
	peer := &operator.Asker{Links: "192.0.2.1:1"}
	for name, ports := range map[string][2]string{
		"nothing gets through to the port for clients":  {answers.Address, silent},
		"nobody listens for clients":                    {answers.Address, closed(t)},
		"nobody listens for replicas":                   {closed(t), answers.Address},
		"another protocol at the port for replicas":     {other.Address, answers.Address},
		"nothing gets through to the port for replicas": {silent, answers.Address},
	} {
		if err := ask(peer, ports[0], ports[1]); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	// A slow handshake also leads to the second port, so only a replica that is tried there every time is wrong.
	for attempt, triedAgain := 0, true; triedAgain; attempt++ {
		for len(met) > 0 {
			<-met
		}
		if err := ask(peer, silent, answers.Address); err != nil || attempt == 20 {
			t.Fatalf("it was tried at the port for replicas again, %d times: %v", attempt, err)
		}
		triedAgain = len(met) > 0
	}
	if err := ask(nil, answers.Address, closed(t)); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("somebody else has asked at the port for replicas: %v", err)
	}
	self := &operator.Asker{Links: answers.Address}
	if err := ask(self, answers.Address, closed(t)); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a replica has asked itself: %v", err)
	}
	if err := ask(peer, other.Address, closed(t)); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("it was not reached at the port for clients: %v", err)
	}
}
