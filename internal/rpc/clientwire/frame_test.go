package clientwire

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"flag"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

var rewrite = flag.Bool("rewrite", false, "write testdata/golden.txt anew")

// numbered returns n bytes that count up from the first, so that a vector shows which field is where.
func numbered(first byte, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = first + byte(i)
	}
	return b
}

func sampleReply() Reply {
	return Reply{Epoch: 3, Ordinal: 0x1122334455667788, Index: 9, Client: wire.ClientID(numbered(0x40, 32)),
		Seq: 0x0102030405060708, Result: []byte("done")}
}

// sampleBatch is validly signed.
func sampleBatch() wire.Batch {
	id := wire.ClientID(replicaKey.Public().(ed25519.PublicKey))
	b := wire.Batch{{Client: id, Seq: 7, Payload: []byte("op")}, {Client: id, Seq: 8}}
	b[0].Sig = wire.Signature(ed25519.Sign(replicaKey, b.AppendStatement(nil, [32]byte(numbered(0x20, 32)))))
	return b
}

type sample struct {
	name  string
	frame []byte
}

func samples() []sample {
	signed := sampleReply()
	signed.Signed = true
	signed.Proof = Proof{Count: 3, Index: 2, Path: []wire.Digest{wire.Digest(numbered(0x60, 32)), wire.Digest(numbered(0x80, 32))},
		Sig: wire.Signature(numbered(0xa0, 64))}
	plain := sampleReply()
	return []sample{
		{"hello", AppendHello(nil, Hello{Version: 1, Cluster: [32]byte(numbered(0x20, 32)), Epoch: 3, Signed: true})},
		{"welcome", AppendWelcome(nil, Welcome{Version: 1, Cluster: [32]byte(numbered(0x20, 32)), Epoch: 3, Replica: 4,
			Sizes: [2]uint8{1, 0}, Auth: AuthReplica, Window: 1024, UpdateBytes: 65536})},
		{"reject", AppendReject(nil, Reject{Code: WrongVersion, Version: 1, Text: "no"})},
		{"submit", AppendSubmit(nil, &Submit{Seq: 0x0102030405060708, Payload: []byte("op")})},
		{"submit, empty", AppendSubmit(nil, &Submit{Seq: 1})},
		{"submit, signed", AppendSubmit(nil, &Submit{Seq: 0x0102030405060708, Signed: true,
			Sig: wire.Signature(numbered(0xa0, 64)), Payload: []byte("op")})},
		{"welcome, batches", AppendWelcome(nil, Welcome{Version: 1, Cluster: [32]byte(numbered(0x20, 32)), Epoch: 3,
			Replica: 4, Sizes: [2]uint8{1, 0}, Auth: AuthClient, Window: 1024, UpdateBytes: 65536, BatchUpdates: 256})},
		{"updates", AppendBatch(nil, sampleBatch())},
		{"reply", AppendReply(nil, &plain)},
		{"reply, signed", AppendReply(nil, &signed)},
		{"refused", AppendRefused(nil, Refused{Seq: 0x0102030405060708, Why: Overloaded})},
		{"ping", AppendPing(nil, KindPing, 7)},
		{"pong", AppendPing(nil, KindPong, 7)},
		{"defer", AppendDefer(nil, Defer{From: 7, Limit: 400 * time.Millisecond})},
		{"query", AppendQuery(nil, &Query{Number: 7, AtLeast: 0x1122334455667788, Payload: []byte("get")})},
		{"answer", AppendAnswer(nil, &Answer{Number: 7, Epoch: 3, Marked: true, Mark: 0x0102, AsOf: 0x0103,
			Status: Answered, Result: []byte("done")})},
		{"answer, mark alone", AppendAnswer(nil, &Answer{Number: 7, Epoch: 3, Marked: true, Mark: 0x0102, Status: NotYet})},
		{"answer, no mark", AppendAnswer(nil, &Answer{Number: 7, Epoch: 3, Status: NotReader})},
		{"query, aligned", AppendQuery(nil, &Query{Number: 7, AtLeast: 0x1122334455667788, Period: 4 * ShortestPeriod,
			Payload: []byte("get")})},
		{"answer, views", AppendAnswer(nil, &Answer{Number: 7, Epoch: 3, Marked: true, Mark: 0x0102, AsOf: 0x0103,
			Status: Answered, Result: []byte("done"), Views: true})},
	}
}

// again parses a frame and encodes what it read.
func again(frame []byte) ([]byte, error) {
	kind, size, err := ParseHeader(frame[:min(len(frame), HeaderSize)], MaxReply)
	if err != nil {
		return nil, err
	}
	if size != len(frame)-HeaderSize {
		return nil, wire.Truncated
	}
	body := frame[HeaderSize:]
	switch kind {
	case KindHello:
		h, err := ParseHello(body)
		if err == nil && h.Version != Version {
			err = wire.Malformed("another version")
		}
		return AppendHello(nil, h), err
	case KindWelcome:
		w, err := ParseWelcome(body)
		return AppendWelcome(nil, w), err
	case KindReject:
		j, err := ParseReject(body)
		return AppendReject(nil, j), err
	case KindSubmit:
		s, err := ParseSubmit(body)
		return AppendSubmit(nil, &s), err
	case KindBatch:
		b, err := ParseBatch(body, wire.ClientID{1}, wire.BatchLimits{Updates: 1024, UpdateBytes: MaxPayload})
		if err != nil {
			return nil, err
		}
		return AppendBatch(nil, b), nil
	case KindReply:
		r, content, err := ParseReply(body)
		if err == nil && !bytes.Equal(content, AppendContent(nil, &r)) {
			err = wire.Malformed("content is not the canonical one")
		}
		return AppendReply(nil, &r), err
	case KindRefused:
		f, err := ParseRefused(body)
		return AppendRefused(nil, f), err
	case KindPing, KindPong:
		n, err := ParsePing(body)
		return AppendPing(nil, kind, n), err
	case KindDefer:
		d, err := ParseDefer(body)
		return AppendDefer(nil, d), err
	case KindQuery:
		q, err := ParseQuery(body)
		return AppendQuery(nil, &q), err
	case KindAlignedQuery:
		q, err := ParseAlignedQuery(body)
		return AppendQuery(nil, &q), err
	case KindAnswer:
		a, err := ParseAnswer(body)
		return AppendAnswer(nil, &a), err
	default:
		return nil, wire.Malformed("unknown kind")
	}
}

func TestGolden(t *testing.T) {
	t.Parallel()
	var b strings.Builder
	for _, s := range samples() {
		b.WriteString(s.name + ": " + hex.EncodeToString(s.frame) + "\n")
	}
	b.WriteString(goldenProof(t))
	const path = "testdata/golden.txt"
	if *rewrite {
		if err := os.WriteFile(path, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if b.String() != string(want) {
		t.Errorf("the format has changed; have\n%s", b.String())
	}
	doc, err := os.ReadFile("../../../docs/spec/client-protocol.md")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(want)) {
		if !strings.Contains(strings.ReplaceAll(string(doc), "\n    ", ""), line) { // long ones are wrapped
			t.Errorf("docs/spec/client-protocol.md does not have %s", line)
		}
	}
}

func TestRoundTripAndEveryCut(t *testing.T) {
	t.Parallel()
	for _, s := range samples() {
		if b, err := again(s.frame); err != nil || !bytes.Equal(b, s.frame) {
			t.Errorf("%s: %v\n%x", s.name, err, b)
		}
		open := strings.HasPrefix(s.name, "submit") || strings.HasPrefix(s.name, "query") || // it ends with "the rest"
			s.name == "answer" || s.name == "answer, views"
		optional := s.name == "reply, signed" || s.name == "welcome, batches" // its last part
		for n := range s.frame {
			cut := finish(bytes.Clone(s.frame[:max(n, HeaderSize)]), 0) // with a length that fits
			if b, err := again(cut); err == nil && !bytes.Equal(b, cut) {
				t.Errorf("%s cut to %d: accepted and not canonical", s.name, n)
			} else if err == nil && !open && !optional && len(cut) < len(s.frame) {
				t.Errorf("%s cut to %d was accepted", s.name, n)
			}
		}
		if longer := finish(append(bytes.Clone(s.frame), 0), 0); !open {
			if _, err := again(longer); err == nil {
				t.Errorf("%s with a byte more was accepted", s.name)
			}
		}
	}
}

func TestOutOfRange(t *testing.T) {
	t.Parallel()
	change := func(frame []byte, at int, to ...byte) []byte {
		b := bytes.Clone(frame)
		copy(b[at:], to)
		return b
	}
	all := map[string][]byte{}
	for _, s := range samples() {
		all[s.name] = s.frame
	}
	for name, frame := range map[string][]byte{
		"kind 0":               change(all["ping"], 4, 0),
		"hello, flags":         change(all["hello"], 43, 5),
		"welcome, replica 0":   change(all["welcome"], 43, 0),
		"welcome, replica 65":  change(all["welcome"], 43, 65),
		"welcome, auth":        change(all["welcome"], 46, 3),
		"welcome, window 0":    change(all["welcome"], 47, 0, 0),
		"welcome, huge update": change(all["welcome"], 54, 1),
		"reject, code":         change(all["reject"], 5, 99),
		"reject, not UTF-8":    change(all["reject"], 10, 0xff),
		"welcome, batch of 0":  change(all["welcome, batches"], 55, 0, 0),
		"welcome, huge batch":  change(all["welcome, batches"], 55, 1, 1),
		"updates, overflow":    change(all["updates"], 5, bytes.Repeat([]byte{0xff}, 8)...),
		"updates, one":         change(change(all["updates"], 13, 1), 79, 6),
		"updates, too many":    AppendBatch(nil, make(wire.Batch, wire.MaxBatchUpdates+1)),
		"updates, too large":   AppendBatch(nil, wire.Batch{{}, {Payload: make([]byte, wire.MaxBatchBytes)}}),
		"submit, flags":        change(all["submit"], 13, 2),
		"reply, huge result":   change(all["reply"], 61, 1, 0, 16, 0),
		"reply, count 0":       change(all["reply, signed"], 69, 0),
		"reply, index = count": change(all["reply, signed"], 71, 3),
		"reply, count 257":     change(all["reply, signed"], 69, 1, 1),
		"refused, why 0":       change(all["refused"], 13, 0),
		"refused, why 9":       change(all["refused"], 13, 9),
		"answer, flags":        change(all["answer"], 17, 5),
		"query, level 6":       change(all["query, aligned"], 21, 6),
		"answer, unsaid mark":  change(all["answer"], 17, 0),
		"answer, status 0":     change(all["answer, no mark"], 34, 0),
		"answer, status 10":    change(all["answer, no mark"], 34, 10),
		"answer, of no state":  change(all["answer, mark alone"], 26, 1),
		"answer, no query":     change(all["answer"], 34, byte(NoQuery)),
		"answer, huge result":  AppendAnswer(nil, &Answer{Status: Answered, Result: make([]byte, MaxResult+1)}),
		"query, huge payload":  AppendQuery(nil, &Query{Payload: make([]byte, MaxPayload+1)}),
	} {
		if _, err := again(frame); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
	if _, err := ParseSubmit(make([]byte, submitSize+MaxPayload+1)); err == nil {
		t.Error("a payload over the limit was accepted")
	}
	if s, err := ParseSubmit(make([]byte, submitSize+MaxPayload)); err != nil || len(s.Payload) != MaxPayload {
		t.Error("a payload at the limit was refused")
	}
	if j, err := ParseReject(AppendReject(nil, Reject{Code: BadFrame, Text: strings.Repeat("é", 300)})[HeaderSize:]); err != nil || len(j.Text) != MaxText {
		t.Errorf("a long text: %d bytes, %v", len(j.Text), err)
	}
	if j, err := ParseReject(AppendReject(nil, Reject{Code: BadFrame, Text: "x" + strings.Repeat("é", 300)})[HeaderSize:]); err != nil || len(j.Text) != MaxText-1 {
		t.Errorf("a long text cut in a letter: %d bytes, %v", len(j.Text), err)
	}
}

// FuzzFrame: any bytes give a frame or an error, and an accepted frame is the only encoding of what it says.
func FuzzFrame(f *testing.F) {
	for _, s := range samples() {
		f.Add(s.frame)
	}
	f.Fuzz(func(t *testing.T, frame []byte) {
		if b, err := again(frame); err == nil && !bytes.Equal(b, frame) {
			t.Fatalf("read\n%x\nwrote\n%x", frame, b)
		}
	})
}
