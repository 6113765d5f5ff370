package edtable

import (
	"crypto/ed25519"
	"runtime"
	"testing"
)

func TestSharedKey(t *testing.T) {
	public, private, _ := ed25519.GenerateKey(nil)
	other, _, _ := ed25519.GenerateKey(nil)
	k, sig := SharedKey(public), ed25519.Sign(private, nil)
	if SharedKey(public) != k {
		t.Error("the table of a key in use was built again")
	}
	if !k.Verify(nil, sig) || SharedKey(other).Verify(nil, sig) {
		t.Error("a key has the wrong table")
	}
	for held := true; held; _, held = shared.Load(string(public)) { // a leak makes the test time out
		runtime.GC()
	}
}
