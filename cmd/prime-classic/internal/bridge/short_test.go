package bridge

import (
	"crypto"
	"crypto/rsa"
	"crypto/sha1"
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/primebft/prime/cmd/internal/classic"
	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
)

// shortCommand returns a signed update with size bytes of content.
func shortCommand(t *testing.T, seq uint32, size int) []byte {
	b := command(seq)
	b = b[:len(b)-ipc.ContentSize+size]
	binary.NativeEndian.PutUint32(b[140:], uint32(len(b)-int(ipc.V4)))
	sum := sha1.Sum(b[128:])
	signature, err := rsa.SignPKCS1v15(nil, key(), crypto.SHA1, sum[:])
	if err != nil {
		t.Fatal(err)
	}
	copy(b, signature)
	return b
}

//make:test-slow
func TestShortUpdates(t *testing.T) {
	skipIfShort(t)
	for version, want := range map[int]int{0: 0, classic.ResetFilter: 1} {
		t.Run(fmt.Sprint("version ", version), func(t *testing.T) {
			simulateVersion(t, 1, 0, version, func(w *world) {
				w.delivers(want, "no content", func() { w.inputs[2] <- shortCommand(t, 2, 0) })
				w.delivers(want, "299 bytes", func() { w.order(4, ipc.V4.Pad(shortCommand(t, 3, 299))) })
				forged := ipc.V4.Pad(shortCommand(t, 4, 299))
				forged[len(forged)-1] = 1
				w.delivers(0, "forged padding", func() { w.order(4, forged) })
			})
		})
	}
}
