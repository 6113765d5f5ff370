package wire

import "encoding/binary"

// Said reads the content of a message that its sender wanted to sign, or has put together for itself: an envelope
// without a proof and without Raw. Errors are Malformed.
func (l Limits) Said(content []byte) (*Envelope, error) {
	e, err := l.said(content)
	if err != nil && l.Threshold { // signing has not made its share yet, or put those of others together
		l.Threshold = false
		return l.said(content)
	}
	return e, err
}

func (l *Limits) said(content []byte) (*Envelope, error) {
	e := &Envelope{Content: content[:len(content):len(content)], Proof: Proof{Count: 1}} // as if it were signed alone
	r := NewReader(e.Content)
	e.readHeader(&r)
	r.Check(l.member(e.Sender), "sender is not a member")
	r.Check(topLevel.has(e.Kind), "kind")
	if r.Err() == nil {
		l.body(e, &r)
	}
	if err := r.Done(); err != nil {
		return nil, err
	}
	e.Digest, e.Proof = digestOf(e.Msg, e.Content), Proof{}
	return e, nil
}

// Unsigned is a message without its proof, as Said gives it.
func (e *Envelope) Unsigned() *Envelope {
	return &Envelope{Header: e.Header, Msg: e.Msg, Content: e.Content, Digest: e.Digest}
}

// Signed is the encoding of a message of which the content and the proof are known apart; see Envelope.Sealed.
func Signed(content, proof []byte) []byte {
	b := binary.LittleEndian.AppendUint32(make([]byte, 0, lengthSize+len(content)+len(proof)), uint32(len(content)))
	return append(append(b, content...), proof...)
}

// Sealed is what follows the content in Raw: the proof.
func (e *Envelope) Sealed() []byte { return e.Raw[lengthSize+len(e.Content):] }
