package overlay

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"

	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/proto/group"
)

// An envelope is consecutive frames of a packet that have the same receivers, encrypted with a random key that is
// used once. The key is wrapped for each receiver as one AES block, so no nonce can repeat after a restart. Envelopes
// prove nothing, since every receiver has the key: the tag in each receiver's row covers them.
const (
	keySize      = aes.BlockSize
	maxEnvelopes = 64 // in a packet
)

// crypt encrypts or decrypts b in place. The initial counter is the first of the envelope's wrapped keys.
func crypt(b, key, wrapped []byte) {
	block, _ := aes.NewCipher(key) // fails only for a key of another size
	cipher.NewCTR(block, wrapped[:aes.BlockSize]).XORKeyStream(b, b)
}

// appendEnvelope appends frames that only the given peers can read.
func (t *Transport) appendEnvelope(b []byte, to group.Set, frames [][]byte) []byte {
	key := make([]byte, keySize)
	_, _ = rand.Read(key) // never fails
	b = binary.LittleEndian.AppendUint64(b, uint64(to))
	wrapped := len(b)
	for id := range to.All() {
		b = append(b, key...)
		t.partners[id].wrap.Encrypt(b[len(b)-keySize:], key)
	}
	b = append(b, 0, 0, 0, 0)
	start := len(b)
	b = appendFrames(b, frames)
	binary.LittleEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	crypt(b[start:], key, b[wrapped:])
	return b
}

// decrypt returns the frames in those envelopes of an authentic packet that are for self.
func (p *partner) decrypt(self group.ID, envelopes []byte) (frames []byte, err error) {
	c, key := frame.Read(envelopes), make([]byte, keySize)
	for n := 1; c.Len() > 0; n++ {
		to := group.Set(c.U64())
		wrapped := c.Bytes(to.Len() * keySize)
		text := c.Bytes(int(c.U32()))
		if c.Short() || n > maxEnvelopes {
			return nil, errPacket
		}
		if to.Has(self) {
			lower := to.Intersect(group.SetOf(self) - 1).Len()
			p.wrap.Decrypt(key, wrapped[lower*keySize:])
			frames = append(frames, text...)
			crypt(frames[len(frames)-len(text):], key, wrapped)
		}
	}
	return frames, nil
}
