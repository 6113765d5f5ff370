package operator_test

import (
	"context"
	"encoding/binary"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/quota"
	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
)

// pipes is a server whose connections are pipes.
type pipes struct {
	t       *testing.T
	server  *operator.Server
	member  *member
	gone    chan struct{}
	serving sync.WaitGroup
}

// inVirtualTime runs a test with a new server.
func inVirtualTime(t *testing.T, m *member, test func(*testing.T, *pipes)) {
	synctest.Test(t, func(t *testing.T) {
		server := operator.NewServer(config.Cluster{})
		p := &pipes{t: t, server: server, member: m, gone: make(chan struct{})}
		t.Cleanup(func() {
			close(p.gone)
			p.serving.Wait()
		})
		test(t, p)
	})
}

func host(i int) quota.Party { return quota.Address(&net.TCPAddr{IP: net.IP{192, 0, 2, byte(i)}}) }

func (p *pipes) connect(party quota.Party) net.Conn {
	here, there := net.Pipe()
	p.t.Cleanup(func() { here.Close() })
	p.serving.Go(func() { _ = p.server.Serve(there, p.member, party, p.gone) })
	return here
}

// ask asks a question on a new connection, and returns how long the answer took.
func (p *pipes) ask(party quota.Party, question string) time.Duration {
	p.t.Helper()
	conn, began := p.connect(party), time.Now()
	defer conn.Close()
	err := say(conn, question)
	if err == nil {
		_, err = hear(conn)
	}
	if err != nil {
		p.t.Errorf("%.30s: %v", question, err)
	}
	return time.Since(began)
}

const askState = `{"ask": "state"}`

var largeQuestion = askState + strings.Repeat(" ", operator.SmallFrame)

// TestQuotaSurvivesReconnection: a party that uses a new connection for each question is held to the rate, and delays
// no other party.
func TestQuotaSurvivesReconnection(t *testing.T) {
	inVirtualTime(t, &member{}, func(t *testing.T, p *pipes) {
		var took time.Duration
		for range 1000 {
			took += p.ask(host(1), askState)
		}
		allowed := operator.WorkBurst + int64(took.Seconds()*operator.WorkRate)
		if charged := p.server.Charged(); took == 0 || charged > allowed*101/100 || charged < allowed*99/100 {
			t.Errorf("%d units in %v, want %d", charged, took, allowed)
		}
		if took := p.ask(host(2), askState) + p.ask(quota.Key([32]byte{1}), askState); took != 0 {
			t.Errorf("other parties waited %v", took)
		}
	})
}

// TestCatchUpIsNotThrottled: a party that fetches ordinary changes waits only for the rate of its connection.
func TestCatchUpIsNotThrottled(t *testing.T) {
	inVirtualTime(t, &member{chain: []*reconfig.Document{document(t, 2)}}, func(t *testing.T, p *pipes) {
		p.ask(host(1), `{"version": 1, "ask": "chain", "after": 1}`)
		if perSecond := operator.WorkRate / p.server.Charged(); perSecond < 10*operator.QuestionRate {
			t.Errorf("the quota allows %d changes a second", perSecond)
		}
	})
}

// TestLargeQuestions: peers that announce large questions and send nothing, or ask for large answers and read nothing,
// occupy one slot per party, none of those for listed parties, and only until another party needs it.
func TestLargeQuestions(t *testing.T) {
	clients := make([][32]byte, 1200)
	for i := range clients {
		clients[i] = [32]byte{1, byte(i), byte(i >> 8)}
	}
	m := &member{chain: []*reconfig.Document{document(t, 2, clients...)}}
	for name, stall := range map[string][]byte{
		"question": binary.LittleEndian.AppendUint32(nil, operator.SmallFrame+1),
		"answer":   append([]byte{15, 0, 0, 0}, `{"ask":"chain"}`...),
	} {
		inVirtualTime(t, m, func(t *testing.T, p *pipes) {
			for i := range operator.MostLarge {
				if took := p.ask(host(100), largeQuestion); took != 0 {
					t.Errorf("%s: waited %v while %d parties stall", name, took, i)
				}
				for range 5 {
					_, _ = p.connect(host(i)).Write(stall)
				}
				synctest.Wait()
			}
			if took := p.ask(quota.Key([32]byte{1}), largeQuestion) + p.ask(host(100), askState); took != 0 {
				t.Errorf("%s: a listed party or a small question waited %v", name, took)
			}
			if took := p.ask(host(100), largeQuestion); took < operator.HoldTime || took > operator.HoldTime+time.Second {
				t.Errorf("%s: waited %v for a slot, want %v", name, took, operator.HoldTime)
			}
		})
	}
}

// TestOnlyStalledTransfersArePreempted: a slow sender keeps its slot while no other party needs it, and time that the
// replica spends on a question does not count.
func TestOnlyStalledTransfersArePreempted(t *testing.T) {
	m := &member{decide: func(ctx context.Context, _ []byte) (uint64, error) {
		<-time.After(4 * operator.HoldTime)
		return 7, ctx.Err()
	}}
	inVirtualTime(t, m, func(t *testing.T, p *pipes) {
		conn, question := p.connect(host(1)), `{"ask": "decide"}`+strings.Repeat(" ", operator.SmallFrame)
		_, _ = conn.Write(binary.LittleEndian.AppendUint32(nil, uint32(len(question))))
		<-time.After(4 * operator.HoldTime)
		_, _ = conn.Write([]byte(question))
		waiter := make(chan time.Duration, 1)
		go func() { waiter <- p.ask(host(1), largeQuestion) }()
		if answer, err := hear(conn); err != nil || !strings.Contains(answer, `1,"ordinal":7}`) {
			t.Errorf("answer %q, error %v", answer, err)
		}
		conn.Close()
		if took := <-waiter; took != 4*operator.HoldTime {
			t.Errorf("the party's second large question waited %v", took)
		}
	})
}

// TestHostileQuestionsAreCheap: a long list is not decoded, and an error does not echo the question.
func TestHostileQuestionsAreCheap(t *testing.T) {
	const size = 1 << 20
	for _, question := range []string{
		`{"ask": "reset", "reset": {"resigned": [` + strings.Repeat("{},", size/3) + `{}]}}`,
		`{"after": ` + strings.Repeat("1", size) + `}`,
	} {
		conn, ended := talk(&member{})
		var answer string
		allocated := textfiletest.Allocated(func() {
			_ = say(conn, question)
			answer, _ = hear(conn)
		})
		conn.Close()
		if <-ended == nil || allocated > 24*size || len(answer) > 4096 {
			t.Errorf("%.30s: %d MiB allocated, and an answer of %d bytes", question, allocated>>20, len(answer))
		}
	}
}
