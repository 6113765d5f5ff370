package operator_test

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
)

func say(conn net.Conn, text string) error {
	_, err := conn.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(len(text))), text...))
	return err
}

func hear(conn net.Conn) (string, error) {
	var head [4]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return "", err
	}
	text := make([]byte, binary.LittleEndian.Uint32(head[:]))
	_, err := io.ReadFull(conn, text)
	return string(text), err
}

// talk serves one end of a pipe and returns the other one, and where the end of the conversation is told.
func talk(m operator.Member) (net.Conn, chan error) {
	here, there := net.Pipe()
	ended := make(chan error, 1)
	go func() { ended <- operator.Serve(there, m) }()
	return here, ended
}

// TestTimes: nobody can hold a connection for nothing, or ask without end.
func TestTimes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := &member{decide: func(ctx context.Context, _ []byte) (uint64, error) {
			<-ctx.Done()
			return 0, ctx.Err()
		}}
		begun := time.Now()
		passed := func(what string, want time.Duration) {
			t.Helper()
			if got := time.Since(begun); got != want {
				t.Errorf("%s: after %s, want %s", what, got, want)
			}
			begun = time.Now()
		}
		_, ended := talk(m)
		if err := <-ended; !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error(err)
		}
		passed("nothing is asked", operator.IdleTime)

		conn, ended := talk(m)
		if _, err := conn.Write([]byte{9}); err != nil {
			t.Error(err)
		}
		go func() { _, _ = io.Copy(io.Discard, conn) }()
		if err := <-ended; !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Error(err)
		}
		passed("a question does not end", operator.FrameTime)

		conn, ended = talk(m)
		if err := say(conn, `{"ask": "decide"}`); err != nil {
			t.Error(err)
		}
		if text, err := hear(conn); err != nil || !strings.Contains(text, "deadline") {
			t.Errorf("%v: %s", err, text)
		}
		passed("a decision is not ordered", operator.DecideTime)

		for range 3 * operator.QuestionRate {
			if err := say(conn, `{"ask": "state"}`); err != nil {
				t.Error(err)
			}
			if _, err := hear(conn); err != nil {
				t.Error(err)
			}
		}
		if got := time.Since(begun); got < 2*time.Second || got > 3*time.Second {
			t.Errorf("many questions: in %s", got)
		}
		conn.Close()
		<-ended
	})
}

// TestBadQuestions: what is no question is told so, and ends the conversation. One that only later versions know does
// not.
func TestBadQuestions(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"": "malformed request", "{": "malformed request", "[]": "malformed request",
		strings.Repeat("[", 20000): "malformed request",
		`{"ask": 7}`:               "malformed request", `{"ask": "state", "after": -1}`: "malformed request",
	} {
		conn, ended := talk(&member{})
		if err := say(conn, text); err != nil {
			t.Error(err)
		}
		if got, err := hear(conn); err != nil || !strings.Contains(got, want) {
			t.Errorf("%.20s: %v, %s", text, err, got)
		}
		if err := <-ended; err == nil {
			t.Errorf("%.20s: the conversation ended in good order", text)
		}
	}
	conn, ended := talk(&member{})
	for _, text := range []string{`{"version": 9, "ask": "weather"}`, `{}`} {
		if err := say(conn, text); err != nil {
			t.Error(err)
		}
		if got, err := hear(conn); err != nil || !strings.Contains(got, `"unknown":true`) {
			t.Errorf("%s: %v, %s", text, err, got)
		}
	}
	if _, err := conn.Write(binary.LittleEndian.AppendUint32(nil, operator.MaxFrame+1)); err != nil {
		t.Error(err)
	}
	if got, err := hear(conn); err != nil || !strings.Contains(got, "the limit is") {
		t.Errorf("%v, %s", err, got)
	}
	if err := <-ended; err == nil {
		t.Error("a question without end ended in good order")
	}
}

// liar is a replica that says what a test wants to every question.
func liar(t *testing.T, answer string) *operator.Conn {
	t.Helper()
	key := gatewaytest.Key("liar")
	cert, err := clientwire.Certificate(key)
	if err != nil {
		t.Fatal(err)
	}
	cfg := clientwire.ServerTLS(cert)
	cfg.NextProtos = []string{clientwire.OperatorALPN}
	ln, err := tls.Listen("tcp", "127.0.0.1:0", cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		for err == nil {
			if _, err = hear(conn); err == nil {
				err = say(conn, answer)
			}
		}
	}()
	c, err := operator.Dial(t.Context(), ln.Addr().String(), key.Public().(ed25519.PublicKey), gatewaytest.Key("alice"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// TestLyingReplica: whatever a replica answers, who asks gets an error in little space, and no control characters.
func TestLyingReplica(t *testing.T) {
	t.Parallel()
	d := document(t, 2)
	old := string(d.Encode())
	for answer, want := range map[string]string{
		"":                           "cannot parse",
		"null":                       "lacks the requested data",
		`{"state": null}`:            "lacks the requested data",
		`{"signature": "AAAA"}`:      "lacks the requested data",
		`{"unknown": true}`:          operator.ErrOlder.Error(),
		`{"error": "\u001b[2Jx\ny"}`: " [2Jx y",
		`{"error": "` + strings.Repeat("x", 60000) + `"}`: "xxx",
		strings.Repeat(" ", operator.SmallFrame+1):        "the limit is",
	} {
		c := liar(t, answer)
		_, err := c.Vote(t.Context(), d)
		if err == nil || !strings.Contains(err.Error(), want) || len(err.Error()) > 3000 {
			t.Errorf("%.40s: %v", answer, err)
		}
	}
	if _, err := liar(t, `{"change": `+old+`}`).Chain(t.Context(), 0); err == nil ||
		!strings.Contains(err.Error(), "an epoch after 2 was requested") {
		t.Errorf("the same change without end: %v", err)
	}
	if _, err := liar(t, `{"change": {}}`).Chain(t.Context(), 0); err == nil {
		t.Error("no change: no error")
	}
	if s, err := liar(t, `{"state": {"version": "\u001b[2J"}}`).State(t.Context()); err != nil || s.Version != " [2J" {
		t.Errorf("%v: %q", err, s.Version)
	}
}

// TestLongChain: a replica cannot make who asks keep more than so many bytes of changes.
func TestLongChain(t *testing.T) {
	t.Parallel()
	m := &member{}
	for epoch := uint32(2); epoch < 20; epoch++ {
		m.chain = append(m.chain, document(t, epoch))
	}
	size := len(m.chain[0].Encode())
	got, err := mustDial(t, serve(t, m)).ChainOf(t.Context(), 5*size)
	if err != nil || len(got) < 5 || len(got) > 7 {
		t.Errorf("%v: %d changes", err, len(got))
	}
}
