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

// oldEnd returns r2 with a run identifier as release 8 draws it.
func oldEnd(t testing.TB, rules int) *end {
	e := newEnd(t, endOptions(2, rules))
	e.life = draw()
	return e
}

// leaks gives r1 a frame for r2, and reports whether r1 now sends anything in plaintext. Its packets are lost.
func (d *dialogue) leaks() bool {
	payload := []byte("confidential")
	d.r1.other.queue.Push(d.now, transport.Frame{Class: transport.Bounded, Source: 1, Bytes: payload})
	leaked := bytes.Contains(bytes.Join(d.r1.say(d.t, d.now), nil), payload)
	if named := d.r1.state(d.now, d.r1.other).Plaintext; named != leaked {
		d.t.Fatalf("plaintext is sent: %v; the status says so: %v", leaked, named)
	}
	return leaked
}

// reconnect steps until r1 is connected to the present run of r2.
func (d *dialogue) reconnect() {
	d.t.Helper()
	for until := d.now.Add(10 * time.Second); d.r1.other.life != d.r2.life || !d.connected(); d.step() {
		if d.now > until {
			d.t.Fatal("r1 has not accepted the run of r2")
		}
	}
}

// TestEncryptionFollowsThePeersRun: r2 is upgraded and downgraded, and r1 restarts. Neither silence nor the reports of
// an earlier run make r1 send plaintext to a run that decrypts.
func TestEncryptionFollowsThePeersRun(t *testing.T) {
	t.Parallel()
	inBothFormats(t, func(t *testing.T, d *dialogue) {
		for range 2 {
			d.r2 = oldEnd(t, d.rules)
			if d.reconnect(); !d.leaks() {
				t.Fatal("a run that does not decrypt gets no plaintext")
			}
			d.talk(2 * time.Second)
			recorded := d.reports[1]
			d.r2 = newEnd(t, endOptions(2, d.rules))
			d.reconnect()
			for _, r1 := range []*end{d.r1, newEnd(t, endOptions(1, d.rules))} {
				d.r1 = r1
				for range 20 {
					if d.r1.hear(d.now, recorded...); d.leaks() {
						t.Fatal("r1 sends plaintext while a node drops all new reports and replays old ones")
					}
					d.now = d.now.Add(idleEvery)
				}
				if d.reconnect(); d.leaks() {
					t.Fatal("r1 sends plaintext after the handshake")
				}
			}
		}
	})
}

// TestHeldAnswerDrawsNoPlaintext: a node holds back the last report of r2 before its upgrade, and claims that r2 is
// absent, so that r1 draws no new challenge. It delivers the report later.
func TestHeldAnswerDrawsNoPlaintext(t *testing.T) {
	t.Parallel()
	for delay, want := range map[time.Duration]bool{time.Second: true, askLife: false, 24 * time.Hour: false} {
		inBothFormats(t, func(t *testing.T, d *dialogue) {
			d.r2 = oldEnd(t, d.rules)
			d.reconnect()
			d.now = d.now.Add(idleEvery)
			held := d.r2.say(t, d.now)
			d.r1.nodes[0].see(0)
			d.now = d.now.Add(delay)
			d.r1.nodes[0].see(group.SetOf(2))
			if d.r1.hear(d.now, held...); d.leaks() != want {
				t.Errorf("after %v, r1 sends plaintext: %v", delay, !want)
			}
		})
	}
}

// TestQueuedFramesAreEncryptedAfterUpgrade: frames that wait for the old run of r2 reach its new run encrypted.
func TestQueuedFramesAreEncryptedAfterUpgrade(t *testing.T) {
	t.Parallel()
	d := newDialogue(t, feature.Newest)
	d.r2 = oldEnd(t, d.rules)
	d.reconnect()
	d.r1.other.out[transport.Bounded-1].held = window
	d.r1.other.queue.Push(d.now, transport.Frame{Class: transport.Bounded, Source: 1, Bytes: []byte("confidential")})
	d.r2 = newEnd(t, endOptions(2, d.rules))
	for range 10 {
		packets := d.r1.say(t, d.now)
		if bytes.Contains(bytes.Join(packets, nil), []byte("confidential")) {
			t.Fatal("the frame is sent in plaintext")
		}
		d.r2.hear(d.now, packets...)
		d.r1.hear(d.now, d.r2.say(t, d.now)...)
		d.now = d.now.Add(busyEvery)
	}
	if d.r2.got != 1 {
		t.Errorf("%d frames have arrived, want 1", d.r2.got)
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

// star returns r1 to rn, by id, of which r1 is connected to all others. The runs in old do not decrypt.
func star(t testing.TB, n int, old group.Set) []*end {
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
		tr.life |= uint64(flag(old.Has(group.ID(id))))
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
// opens a frame of another, and a peer that claims not to decrypt exposes only its own frames.
func TestCoReceiverReadsOnlyItsOwn(t *testing.T) {
	t.Parallel()
	all := star(t, 5, group.SetOf(5))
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
	if len(packets) != 2 {
		t.Fatalf("%d packets, want one encrypted and one in plaintext", len(packets))
	}
	for id := 2; id <= 5; id++ {
		if got := all[id].receiveAll(packets...); !slices.EqualFunc(got, want[id], bytes.Equal) {
			t.Errorf("r%d receives %q, want %q", id, got, want[id])
		}
		readable := readWithEveryKey(all[id].other, packets[0])
		for frame, to := range frames {
			if got := bytes.Contains(readable, []byte(frame)); got != (id != 5 && slices.Contains(to, id)) {
				t.Errorf("r%d can decrypt the frame for %v: %v", id, to, got)
			}
			if got := bytes.Contains(bytes.Join(packets, nil), []byte(frame)); got != slices.Contains(to, 5) {
				t.Errorf("a node can read the frame for %v: %v", to, got)
			}
		}
	}
}

// readWithEveryKey takes every block of a packet for a wrapped key, and applies it from every later offset, with each
// counter that an envelope with up to three receivers could have.
func readWithEveryKey(p *partner, packet []byte) (texts []byte) {
	key := make([]byte, keySize)
	for at := 3 * keySize; at+keySize <= len(packet); at++ {
		p.wrap.Decrypt(key, packet[at:])
		for first := at; first > at-3*keySize; first -= keySize {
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
	all := star(t, 3, 0)
	all[1].push([]byte("for both"), 2, 3)
	packet := all[1].say(t, starTime)[0]
	const rowSize = parcelSize - 8 + tagSize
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
	all, frame := star(t, group.MaxReplicas, 0), make([]byte, MaxFrame)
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
	for _, old := range []group.Set{0, group.SetOf(2)} {
		all, frames := star(t, 2, old), [][]byte{make([]byte, 8<<10), make([]byte, MaxFrame)}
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
}

// BenchmarkPacket is the time to build a packet with one frame and to receive it at one replica, and the bytes that the
// packet adds to the frame.
func BenchmarkPacket(b *testing.B) {
	for _, c := range []struct{ size, receivers int }{{200, 1}, {200, 11}, {16 << 10, 11}} {
		for _, old := range []group.Set{^group.SetOf(1), 0} {
			b.Run(fmt.Sprintf("bytes=%d/receivers=%d/encrypted=%v", c.size, c.receivers, old == 0), func(b *testing.B) {
				all, frame, size := star(b, c.receivers+1, old), make([]byte, c.size), 0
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
}
