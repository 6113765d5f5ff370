package overlay

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport"
)

// TestRunsAreEven: a replica of 1.9.0 sends plaintext to a run with an odd identifier.
func TestRunsAreEven(t *testing.T) {
	t.Parallel()
	for range 40 {
		if life := newEnd(t, endOptions(1, feature.Newest)).life; life%2 != 0 {
			t.Fatalf("the run identifier is %d", life)
		}
	}
}

// TestPlaintextIsRefused: kind 1 had frames without encryption, even with a valid tag.
func TestPlaintextIsRefused(t *testing.T) {
	t.Parallel()
	e := connectedEnd(t, feature.Newest)
	row := append(parcel{to: 1, life: ownLife, number: 1}.append(nil), make([]byte, 8)...)
	e.hear(0, packetFor(e, header{1, transport.Bounded, peerLife, 1}, row, appendFrames(nil, [][]byte{[]byte("x")})))
	if e.got != 0 || e.other.refused != 1 {
		t.Errorf("%d frames arrive, %d packets are refused", e.got, e.other.refused)
	}
}

// TestHeldAnswerExpires: a node holds back the last report of r2, and claims that r2 is absent, so that r1 draws no new
// challenge. It delivers the report later.
func TestHeldAnswerExpires(t *testing.T) {
	t.Parallel()
	for delay, want := range map[time.Duration]bool{time.Second: true, askLife: false, 24 * time.Hour: false} {
		inBothFormats(t, func(t *testing.T, d *dialogue) {
			d.talk(time.Second)
			d.now = d.now.Add(idleEvery)
			held := d.r2.say(t, d.now)
			d.r1.nodes[0].see(0)
			d.now = d.now.Add(delay)
			d.r1.nodes[0].see(group.SetOf(2))
			d.r1.hear(d.now, held...)
			if got := d.r1.other.connected(d.now); got != want {
				t.Errorf("after %v, r2 counts as connected: %v", delay, got)
			}
		})
	}
}

// TestChallengesOutlastASlowPath: with a round trip of 5 s, two replicas connect and stay connected.
func TestChallengesOutlastASlowPath(t *testing.T) {
	t.Parallel()
	inBothFormats(t, func(t *testing.T, d *dialogue) {
		const oneWay = int(2500 * time.Millisecond / greetEvery) // in steps
		var inFlight [oneWay][2][][]byte
		for step := range 30 * oneWay {
			slot := &inFlight[step%oneWay]
			d.r2.hear(d.now, slot[0]...)
			d.r1.hear(d.now, slot[1]...)
			slot[0], slot[1] = d.r1.say(t, d.now), d.r2.say(t, d.now)
			if step > 6*oneWay && !d.connected() {
				t.Fatalf("not connected after %v", time.Duration(step)*greetEvery)
			}
			d.now = d.now.Add(greetEvery)
		}
	})
}

// star returns r1 to rn, by id, of which r1 is connected to all others.
func star(t testing.TB, n int) []*end {
	all := make([]*end, n+1)
	for id := 1; id <= n; id++ {
		o := endOptions(1, feature.Newest)
		o.Self, o.Key, o.Peers = id, replicaKey(id), map[int]ed25519.PublicKey{}
		o.MaxFrame, o.BudgetBytes = func(transport.Class) int { return MaxFrame }, 16<<20
		for peer := 1; peer <= n; peer++ {
			if (peer == 1) != (id == 1) {
				o.Peers[peer] = public(replicaKey(peer))
			}
		}
		tr, err := New(o)
		if err != nil {
			t.Fatal(err)
		}
		tr.nodes[0].up = true
		tr.nodes[0].see(^group.Set(0))
		all[id] = &end{Transport: tr, other: tr.partners[1]}
	}
	for step := range 4 {
		now := clock.Instant(0).Add(time.Duration(step) * busyEvery)
		reports := all[1].say(t, now)
		for id, e := range all[2:] {
			e.hear(now, reports...)
			for _, b := range e.say(t, now) {
				all[1].receive(now, group.ID(id+2), b)
			}
		}
	}
	return all
}

// starTime is shortly after the handshakes of star, when no report is due.
const starTime = clock.Instant(3*busyEvery + time.Millisecond)

func (e *end) push(frame []byte, to ...int) {
	for _, id := range to {
		e.partners[id].queue.Push(starTime, transport.Frame{Class: transport.Bounded, Source: 1, Bytes: frame})
	}
}

// receiveAll returns the frames that a replica takes from packets of r1.
func (e *end) receiveAll(packets ...[]byte) [][]byte {
	for _, b := range packets {
		e.receive(starTime, 1, b)
	}
	f := &e.other.in[transport.Bounded-1]
	frames := f.waiting
	f.waiting, f.held = nil, 0
	return frames
}

// TestCoReceiverReadsOnlyItsOwn: small frames for different receivers share a packet. No key that a receiver can unwrap
// opens a frame of another.
func TestCoReceiverReadsOnlyItsOwn(t *testing.T) {
	t.Parallel()
	all := star(t, 5)
	frames, want := map[string][]int{}, map[int][][]byte{}
	for i, to := range [][]int{{2, 3, 4, 5}, {2}, {2, 4}, {3}, {3, 4}, {5}} {
		frame := fmt.Appendf(nil, "frame number %d", i)
		frames[string(frame)] = to
		all[1].push(frame, to...)
		for _, id := range to {
			want[id] = append(want[id], frame)
		}
	}
	packets := all[1].say(t, starTime)
	if len(packets) != 1 {
		t.Fatalf("%d packets, want one", len(packets))
	}
	for id := 2; id <= 5; id++ {
		if got := all[id].receiveAll(packets...); !slices.EqualFunc(got, want[id], bytes.Equal) {
			t.Errorf("r%d receives %q, want %q", id, got, want[id])
		}
		readable := readWithEveryKey(all[id].other, packets[0])
		for frame, to := range frames {
			if got := bytes.Contains(readable, []byte(frame)); got != slices.Contains(to, id) {
				t.Errorf("r%d can decrypt the frame for %v: %v", id, to, got)
			}
			if bytes.Contains(packets[0], []byte(frame)) {
				t.Errorf("a node can read the frame for %v", to)
			}
		}
	}
}

// readWithEveryKey takes every block of a packet for a wrapped key, and applies it from every later offset, with each
// counter that an envelope with up to four receivers could have.
func readWithEveryKey(p *partner, packet []byte) (texts []byte) {
	key := make([]byte, keySize)
	for at := 4 * keySize; at+keySize <= len(packet); at++ {
		p.wrap.Decrypt(key, packet[at:])
		for first := at; first > at-4*keySize; first -= keySize {
			for start := at + keySize; start < len(packet); start += 4 {
				texts = append(texts, packet[start:]...)
				crypt(texts[len(texts)-len(packet[start:]):], key, packet[first:])
			}
		}
	}
	return texts
}

// TestCoReceiverCannotAlterFrames: a receiver knows the key and the plaintext, so it can change any bit of a frame. The
// other receiver refuses every changed packet, unless the change is in a row that it does not use.
func TestCoReceiverCannotAlterFrames(t *testing.T) {
	t.Parallel()
	all := star(t, 3)
	all[1].push([]byte("for both"), 2, 3)
	packet := all[1].say(t, starTime)[0]
	const rowSize = parcelSize + tagSize
	for i := range packet {
		altered := bytes.Clone(packet)
		altered[i] ^= 1
		if inOtherRow := i >= headerSize+rowSize && i < headerSize+2*rowSize; inOtherRow {
			continue
		}
		if got := all[2].receiveAll(altered, packet[:i]); len(got) > 0 {
			t.Fatalf("byte %d was changed, and r2 receives %q", i, got)
		}
	}
	if got := all[2].receiveAll(packet, packet); len(got) != 1 {
		t.Errorf("r2 receives %q from two copies of the packet", got)
	}
}

// TestKeysAreUsedOnce: even with the same run identifiers and frame numbers, as in a cloned machine, the ciphertext
// differs.
func TestKeysAreUsedOnce(t *testing.T) {
	t.Parallel()
	e := connectedEnd(t, feature.Newest)
	first, second := encryptedFor(e, 1, 1), encryptedFor(e, 1, 1)
	if bytes.Equal(first[len(first)-keySize:], second[len(second)-keySize:]) {
		t.Error("two packets have the same key stream")
	}
}

func TestEnvelopesAreLimited(t *testing.T) {
	t.Parallel()
	for envelopes, want := range map[int]int{maxEnvelopes: maxEnvelopes - 1, maxEnvelopes + 1: 0} {
		e := connectedEnd(t, feature.Newest)
		if e.hear(0, encryptedFor(e, 1, envelopes)); e.got != want || (e.other.refused == 0) != (want > 0) {
			t.Errorf("%d envelopes: %d frames arrive, %d packets are refused", envelopes, e.got, e.other.refused)
		}
	}
}

// TestLargestFrameFitsAPacket: also with the most receivers.
func TestLargestFrameFitsAPacket(t *testing.T) {
	t.Parallel()
	all, frame := star(t, group.MaxReplicas), make([]byte, MaxFrame)
	for id := 2; id < len(all); id++ {
		all[1].push(frame, id)
	}
	packets := all[1].say(t, starTime)
	if len(packets) != 1 || len(packets[0]) > MaxPacket {
		t.Fatalf("%d packets, or one above the limit", len(packets))
	}
	if got := all[group.MaxReplicas].receiveAll(packets...); len(got) != 1 || !bytes.Equal(got[0], frame) {
		t.Error("the last receiver does not get the frame")
	}
}

// TestLargestFrameAfterAnother: a node disconnects a replica that sends a packet above the limit.
func TestLargestFrameAfterAnother(t *testing.T) {
	t.Parallel()
	all, frames := star(t, 2), [][]byte{make([]byte, 8<<10), make([]byte, MaxFrame)}
	for _, frame := range frames {
		all[1].push(frame, 2)
	}
	packets := all[1].say(t, starTime)
	if slices.ContainsFunc(packets, func(p []byte) bool { return len(p) > MaxPacket }) {
		t.Error("a packet exceeds the limit")
	}
	if got := all[2].receiveAll(packets...); !slices.EqualFunc(got, frames, bytes.Equal) {
		t.Errorf("%d frames arrive, want the two that were sent", len(got))
	}
}

// BenchmarkPacket is the time to build a packet with one frame and to receive it at one replica, and the bytes that the
// packet adds to the frame.
func BenchmarkPacket(b *testing.B) {
	for _, c := range []struct{ size, receivers int }{{200, 1}, {200, 11}, {16 << 10, 11}} {
		b.Run(fmt.Sprintf("bytes=%d/receivers=%d", c.size, c.receivers), func(b *testing.B) {
			all, frame, size := star(b, c.receivers+1), make([]byte, c.size), 0
			r1, envelope := all[1], len(appendSend(nil, 0, false, 0, nil))
			for b.Loop() {
				for id := 2; id < len(all); id++ {
					r1.push(frame, id)
					out := &r1.partners[id].out[transport.Bounded-1]
					out.flying, out.sizes = 0, out.sizes[:0]
				}
				r1.batch(starTime, transport.Bounded)
				packet := r1.nodes[0].out[envelope:]
				if size, r1.nodes[0].out = len(packet), r1.nodes[0].out[:0]; len(all[2].receiveAll(packet)) != 1 {
					b.Fatal("the frame has not arrived")
				}
			}
			b.ReportMetric(float64(size-c.size), "added-B")
		})
	}
}
