package wire

import (
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/proto/group"
)

// offering is limitsFor under rules that know offers.
func offering(n int) Limits {
	l := limitsFor(n)
	l.NamedBytes = 1500
	return l
}

func (s *sampler) offer(payloads ...int) *PreorderRequest {
	m := s.request(payloads...)
	m.NotBefore = -int64(s.number())
	return m
}

// naming is a proposal with two offers, and the CLOCKs of some.
func (s *sampler) naming(clocks ...group.ID) *PrePrepare {
	m := s.prePrepare()
	m.Offers = []*Envelope{s.seal(3, 3, s.offer(5, 0)), s.seal(2, 1, s.offer(20))}
	for _, id := range clocks {
		m.Clocks = append(m.Clocks, s.seal(id, uint8(id), &Clock{Time: int64(s.number())}))
	}
	return m
}

// offerSamples has every form that rules 1 to 3 do not know.
func offerSamples(n int, signed bool) []sample {
	s := &sampler{n: n, signed: signed}
	p := s.seal(1, 2, s.naming(2, 4))
	m := p.Msg.(*PrePrepare)
	commit := s.seal(2, 1, &Commit{Vote{m.View, m.Ordinal, p.Digest, m.Incarnations}})
	return []sample{
		{"offer", s.seal(1, 3, s.offer(5, 0, 200))},
		{"pre_prepare_offers", s.seal(1, 1, s.naming())},
		{"pre_prepare_clocks", p},
		{"certificate_offers", s.seal(4, 1, &Certificate{PrePrepare: p, Commits: []*Envelope{commit}})},
		{"evidence_offers", s.seal(4, 1, &Evidence{p, s.seal(1, 1, s.naming())})},
		{"clock", s.seal(2, 1, &Clock{Time: -int64(s.number())})},
		{"abstain", s.seal(3, 2, &Abstain{View: s.number(), Ordinal: s.number()})},
	}
}

// Written out by hand from docs/spec/wire.md.
func TestLayoutOfOffersByHand(t *testing.T) {
	t.Parallel()
	s, alone := &sampler{n: 4}, "0100"+strings.Repeat("00", 64)
	offer := "20000000" + "010102" + "07000000" + "09000000" + "0500000000000000" + "02" + "feffffffffffffff" + "00000000"
	clock := "13000000" + "012503" + "07000000" + "09000000" + "0600000000000000"
	envelope := func(sender group.ID, m Message) *Envelope {
		e := NewEnvelope(Header{Sender: sender, Epoch: 7, Incarnation: 9}, m)
		e.Finish(Proof{Count: 1})
		return e
	}
	m := s.prePrepare()
	rows := envelope(1, m).Content
	m.Offers = []*Envelope{envelope(2, &PreorderRequest{Seq: 5, NotBefore: -2})}
	m.Clocks = []*Envelope{envelope(3, &Clock{Time: 6})}
	want := slices.Concat(rows, unhex(t, "01", "59000000", clock, alone, "01", "66000000", offer, alone))
	if got := envelope(1, m).Content; !slices.Equal(got, want) {
		t.Errorf("a proposal is\n%x, want\n%x", got, want)
	}
	want = unhex(t, "012603", "07000000", "09000000", "0200000000000000", "0800000000000000")
	if got := envelope(3, &Abstain{View: 2, Ordinal: 8}).Content; !slices.Equal(got, want) {
		t.Errorf("an ABSTAIN is %x, want %x", got, want)
	}
}

// A replica under rules 1 to 3 takes nothing that the release before would refuse.
func TestEarlierRulesKnowNoOffers(t *testing.T) {
	t.Parallel()
	earlier := limitsFor(4)
	for _, s := range offerSamples(4, false) {
		if !checkDecoded(t, offering(4), s.env.Raw) {
			t.Errorf("%s is refused under rules that know it", s.name)
		}
		if _, err := earlier.Decode(s.env.Raw); err == nil {
			t.Errorf("%s is accepted under earlier rules", s.name)
		}
	}
}

func TestRefusesOffers(t *testing.T) {
	t.Parallel()
	s, l := &sampler{n: 4}, offering(4)
	with := func(alter func(*PrePrepare)) []byte {
		m := s.naming(2, 3)
		alter(m)
		return s.seal(1, 1, m).Raw
	}
	elsewhere := func(m Message) *Envelope {
		e := NewEnvelope(Header{Sender: 3, Epoch: 8}, m)
		e.Finish(s.proof(1))
		return e
	}
	offer, plain, form := s.seal(2, 1, s.offer(3)), s.seal(1, 1, s.prePrepare()), headerSize+8
	refuseAll(t, l, []refusal{
		{"form 4", changed(offer, func(c []byte) { c[form] = 4 }), "form of a request"},
		{"time 0", changed(offer, func(c []byte) { clear(c[form+1 : form+9]) }), "offer without a time"},
		{"a tail without offers", frame(slices.Concat(plain.Content, []byte{0, 0})), "number of offers"},
		{"65 offers", with(func(m *PrePrepare) { m.Offers = slices.Repeat(m.Offers[:1], 65) }), "number of offers"},
		{"a request", with(func(m *PrePrepare) { m.Offers[1] = s.seal(2, 1, s.request(3)) }), "names what is no offer"},
		{"another epoch", with(func(m *PrePrepare) { m.Offers[1] = elsewhere(s.offer(3)) }), "names what is no offer"},
		{"a proposal as offer", with(func(m *PrePrepare) { m.Offers[1] = plain }), "kind"},
		{"an offer as CLOCK", with(func(m *PrePrepare) { m.Clocks[0] = offer }), "kind"},
		{"abstains in view 0", s.seal(1, 1, &Abstain{Ordinal: 1}).Raw, "view 0"},
	})
	for name, raw := range map[string][]byte{
		"one CLOCK twice":          with(func(m *PrePrepare) { m.Clocks[1] = m.Clocks[0] }),
		"CLOCKs that descend":      with(func(m *PrePrepare) { slices.Reverse(m.Clocks) }),
		"a CLOCK of another epoch": with(func(m *PrePrepare) { m.Clocks[1] = elsewhere(&Clock{}) }),
	} {
		if _, err := l.Decode(raw); err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
	m := s.naming()
	raw := s.seal(1, 1, m).Raw
	if l.NamedBytes = m.NamedBytes(); !checkDecoded(t, l, raw) {
		t.Error("offers of just named_bytes are refused")
	}
	l.NamedBytes--
	refuseAll(t, l, []refusal{{"a byte too many", raw, "offers too long"}})
}

// Who votes for a digest votes for every byte: no bit of an offer, of its proof or of a CLOCK can change unnoticed.
func TestDigestCoversOffersAndProofs(t *testing.T) {
	t.Parallel()
	s, l := &sampler{n: 4}, offering(4)
	p := s.seal(1, 1, s.naming(2, 4))
	seen := map[Digest]bool{p.Digest: true}
	for at := range p.Content {
		if e, err := l.Decode(changed(p, func(c []byte) { c[at] ^= 1 })); err == nil {
			if seen[e.Digest] {
				t.Errorf("the digest does not depend on byte %d of %d", at, len(p.Content))
			}
			seen[e.Digest] = true
		}
	}
	if len(seen) < len(p.Content)*3/4 {
		t.Errorf("only %d of %d altered proposals are decoded", len(seen), len(p.Content))
	}
	if said, err := l.said(p.Content); err != nil || said.Digest != p.Digest {
		t.Errorf("read from a log it has another digest (%v)", err)
	}
}

func TestMaxFrameWithOffersIsReached(t *testing.T) {
	t.Parallel()
	for _, n := range []int{1, 4, 64} {
		s, l := &sampler{n: n, largest: true}, limitsFor(n)
		m := &PrePrepare{View: 1, Ordinal: 1, Base: s.vector(), Rows: s.rows(0)}
		for range MaxOffers {
			m.Offers = append(m.Offers, s.seal(1, 1, s.offer(10)))
		}
		for i := range n {
			m.Clocks = append(m.Clocks, s.seal(group.FromIndex(i), 64, &Clock{}))
		}
		l.NamedBytes = m.NamedBytes()
		p := s.seal(1, 64, m)
		proof := &Certificate{PrePrepare: p}
		for i := range n {
			proof.Commits = append(proof.Commits, s.seal(group.FromIndex(i), 64, &Commit{Vote{1, 1, p.Digest, Digest{}}}))
		}
		for _, m := range []Message{s.offer(300, 300, 300, 100, 0, 0, 0, 0), m, proof, &Clock{}, &Abstain{1, 1}} {
			reaches(t, l, s, m)
		}
		if l.MaxTimely() != len(p.Raw) {
			t.Errorf("n=%d: MaxTimely %d, a proposal has %d", n, l.MaxTimely(), len(p.Raw))
		}
		request := s.request(7, 8)
		most := request.MostBytes()
		if request.NotBefore = 1; len(s.seal(1, 64, request).Raw) != most {
			t.Errorf("MostBytes is %d, the offer has %d", most, len(s.seal(1, 64, request).Raw))
		}
	}
}
