package reader

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/quota"
)

// stocked is a replica that has a checkpoint.
type stocked struct {
	idle
	store *snapshot.Store
}

func (r *stocked) Store() *snapshot.Store { return r.store }

// askFirstBlock is the frame of package transfer that wants block 0 of a checkpoint.
func askFirstBlock(digest [32]byte) []byte {
	b := binary.LittleEndian.AppendUint64([]byte{1, 3}, 1)
	b = binary.LittleEndian.AppendUint64(append(b, digest[:]...), 0)
	return appendFrame(nil, blocksFrame(append(b, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0)))
}

// stockedServer returns the server of a replica whose checkpoint has a first block of size bytes, and the frame that
// asks for that block.
func stockedServer(t *testing.T, size int) (*Server, []byte) {
	store, err := snapshot.Open(snapshot.Options{Dir: "c", Disk: snapshot.NewMemory(64 << 20)})
	if err != nil {
		t.Fatal(err)
	}
	w, err := store.Begin(1)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = w.Write(make([]byte, size))
	_ = w.EndHead()
	m, err := w.Commit()
	if err != nil {
		t.Fatal(err)
	}
	r := &stocked{store: store}
	r.records = delivery.NewRecords(1, 1, 1<<20, 1<<20)
	s := NewServer(config.Cluster{Epoch: 1, AnyReader: true, Replicas: []config.Replica{{PublicKey: memberKey[:]}}}, r,
		ServerOptions{})
	t.Cleanup(s.Close)
	return s, askFirstBlock(m.Digest())
}

// answerTime is how much virtual time passes until a question is answered.
func answerTime(t *testing.T, conn net.Conn, question []byte) time.Duration {
	t.Helper()
	began := time.Now()
	if _, err := conn.Write(question); err != nil {
		t.Fatal(err)
	}
	if _, err := readFrame(bufio.NewReader(conn), maxAnswer, nil); err != nil {
		t.Fatal(err)
	}
	return time.Since(began)
}

// TestClosedConnectionsReleaseReservations: a reader that connects again and again, asks for a block each time and
// reads nothing, gets no more blocks made than its rate allows, and delays no other reader. New keys do not help it.
func TestClosedConnectionsReleaseReservations(t *testing.T) {
	for name, key := range map[string]func(int) [32]byte{
		"a replica": func(int) [32]byte { return memberKey },
		"new keys":  func(i int) [32]byte { return [32]byte{3, byte(i)} },
	} {
		synctest.Test(t, func(t *testing.T) {
			s, question := stockedServer(t, 256<<10)
			for i := range 200 {
				conn := connect(s, key(i))
				_, _ = conn.Write(question)
				synctest.Wait()
				conn.Close()
				synctest.Wait()
			}
			if got := s.bytes.Charged(); got < 2*maxAnswer || got > 2*maxAnswer+257<<10 {
				t.Errorf("%s: %d bytes of answers were made at once, want %d", name, got, 2*maxAnswer)
			}
			if waited := answerTime(t, connectFrom(s, [32]byte{2}, 1), question); waited != 0 {
				t.Errorf("%s: another reader waits %v", name, waited)
			}
			if answerTime(t, connect(s, key(200)), question) == 0 {
				t.Errorf("%s: a new connection clears the debt", name)
			}
		})
	}
}

// TestReadersHaveRates: questions and answers of every topic wait for the reader's debt.
func TestReadersHaveRates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, block := stockedServer(t, 1<<10)
		conn, party := connect(s, memberKey), quota.Key(memberKey)
		s.questions.Charge(party, questionRate/10+questionRate)
		mark := appendFrame(nil, (&follower.Question{Topic: follower.Marks}).Append)
		if waited := answerTime(t, conn, mark); waited.Round(time.Millisecond) != time.Second {
			t.Errorf("a question waits %v", waited)
		}
		answerTime(t, conn, block)
		synctest.Wait()
		s.bytes.Charge(party, 2*maxAnswer+byteRate)
		answerTime(t, conn, block) // the agent has waited for this one already
		if waited := answerTime(t, conn, block); waited.Round(time.Second/10) != time.Second {
			t.Errorf("a block waits %v", waited)
		}
	})
}

// TestFreeKeysLockNobodyOut: one address that fills all places with new keys gives way to another address.
func TestFreeKeysLockNobodyOut(t *testing.T) {
	s, _ := newServer(t)
	oldest := connect(s, [32]byte{})
	for i := 1; i < mostConns; i++ {
		connect(s, [32]byte{byte(i)})
	}
	other := connectFrom(s, [32]byte{1, 1}, 1)
	if !answers(other) {
		t.Fatal("a reader at another address is refused")
	}
	wantClosed(t, oldest, "the oldest connection of the full address")
	if connect(s, [32]byte{1, 2}) != nil || !answers(other) {
		t.Error("the full address takes the place back")
	}
}

// FuzzReader: after any two frames and any further bytes the server ends, and has sent only well-formed frames.
func FuzzReader(f *testing.F) {
	for topic := follower.Marks; topic < follower.Blocks; topic++ {
		f.Add((&follower.Question{Topic: topic, Ordinal: 1, Index: 1}).Append(nil), []byte{}, []byte{1, 0})
	}
	for kind := range byte(3) { // XORed into a request for block 0, so that the digest is right
		f.Add([]byte{byte(follower.Blocks)}, []byte{0, 0, kind}, askFirstBlock([32]byte{}))
	}
	f.Fuzz(func(t *testing.T, question, mask, rest []byte) {
		synctest.Test(t, func(t *testing.T) { // the server's timeouts end the connection
			s, block := stockedServer(t, 100)
			block = append(block[4:], make([]byte, max(0, len(mask)+4-len(block)))...)
			for i := range mask {
				block[i] ^= mask[i]
			}
			conn := connect(s, [32]byte{1})
			go func() {
				for _, body := range [][]byte{question, block} {
					_, _ = conn.Write(appendFrame(nil, func(b []byte) []byte { return append(b, body...) }))
					<-time.After(time.Millisecond)
				}
				_, _ = conn.Write(rest)
			}()
			for in := bufio.NewReader(conn); ; {
				body, err := readFrame(in, maxAnswer, nil)
				if err == io.EOF {
					<-time.After(time.Second) // for the writer
					return
				}
				if err == nil && follower.Topic(body[0]) != follower.Blocks {
					_, err = follower.ParseAnswer(body)
				}
				if err != nil {
					t.Fatal(err)
				}
			}
		})
	})
}
