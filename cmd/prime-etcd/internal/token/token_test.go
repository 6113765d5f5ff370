package token

import (
	"crypto/ed25519"
	"encoding/base64"
	"strconv"
	"strings"
	"testing"
	"time"
)

var key = ed25519.NewKeyFromSeed(make([]byte, 32))

func anybody([32]byte) bool { return true }

func TestTokenCountsInItsClusterWhileItsSignerDoes(t *testing.T) {
	want := Claims{User: "ada", Stamp: [32]byte{7}, Revision: 9, Expires: time.UnixMilli(1234),
		Signer: [32]byte(key.Public().(ed25519.PublicKey))}
	text, admitted := Sign(key, [32]byte{1}, want), true
	k := NewChecker([32]byte{1}, func([32]byte) bool { return admitted })
	if got, ok := k.Check(text); !ok || got != want {
		t.Fatalf("%+v, %v", got, ok)
	}
	if _, ok := NewChecker([32]byte{2}, anybody).Check(text); ok {
		t.Error("it counts in another cluster")
	}
	admitted = false
	if _, ok := k.Check(text); ok {
		t.Error("it is remembered beyond its signer's removal")
	}
}

func TestChangedTokensDoNotCount(t *testing.T) {
	k := NewChecker([32]byte{}, anybody)
	raw, _ := base64.RawURLEncoding.DecodeString(Sign(key, [32]byte{}, Claims{User: "ada"}))
	bad := []string{"not base64!", Sign(key, [32]byte{}, Claims{User: strings.Repeat("a", MaxBytes)})}
	for i := range raw {
		raw[i] ^= 1
		bad = append(bad, base64.RawURLEncoding.EncodeToString(raw), base64.RawURLEncoding.EncodeToString(raw[:i]))
		raw[i] ^= 1
	}
	for _, text := range bad {
		if _, ok := k.Check(text); ok || len(k.known) > 0 {
			t.Fatalf("%q counts", text)
		}
	}
}

func TestRememberedTokensAreLimited(t *testing.T) {
	k := NewChecker([32]byte{}, anybody)
	for i := range Remembered {
		k.known[strconv.Itoa(i)] = Claims{}
	}
	if _, ok := k.Check(Sign(key, [32]byte{}, Claims{})); !ok || len(k.known) != Remembered {
		t.Errorf("%v, with %d remembered", ok, len(k.known))
	}
}
