package reconfig_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// device is a key as devices have them: its public half, and how it signs.
func device(t *testing.T) ([]byte, func([]byte) ([]byte, error)) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	public, err := config.DevicePublic(&key.PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	return public, func(statement []byte) ([]byte, error) {
		digest := sha256.Sum256(statement)
		r, s, err := ecdsa.Sign(rand.Reader, key, digest[:])
		if err != nil {
			return nil, err
		}
		return append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...), nil
	}
}

// TestMoves: the permanent key of a replica moves from a file to a device, and from there to another one. Each
// time the former key is worth nothing afterwards, and the replica stays the client that it was.
func TestMoves(t *testing.T) {
	t.Parallel()
	running, key := renewable(t)
	who, before := operators(1, "alice"), running.Replicas[1].Permanent()
	sign := permanent(key)
	for range 2 {
		public, consent := device(t)
		d, err := reconfig.NewMove(running, who, 2, session(t), sign, public, consent)
		if err != nil {
			t.Fatal(err)
		}
		challenge := [32]byte{1}
		proof, err := sign(reconfig.LiveStatement(d, challenge))
		if err != nil {
			t.Fatal(err)
		}
		got, err := reconfig.ParseRenewal(d.Encode(), running, challenge, proof)
		if err != nil {
			t.Fatal(err)
		}
		if err := got.Check(running, who); err != nil {
			t.Fatal(err)
		}
		running = got.Change.Next
		if r := running.Replicas[1]; !bytes.Equal(r.DeviceKey, public) || !bytes.Equal(r.Permanent(), before) {
			t.Errorf("r2 is %+v", r)
		}
		refused(t, "the former key", running, sign, nil, nil, "renewal.certificate: ")
		sign = consent
	}
	d, err := reconfig.NewRenewal(running, who, 2, session(t), sign)
	if err == nil {
		err = d.Check(running, who)
	}
	if err != nil {
		t.Errorf("the device does not renew the replica: %v", err)
	}
}

// refused demands that a renewal of r2 is refused for a reason.
func refused(t *testing.T, name string, running config.Cluster, sign func([]byte) ([]byte, error),
	public []byte,
	consent func([]byte) ([]byte, error), want string) {
	t.Helper()
	who := operators(1, "alice")
	d, err := reconfig.NewMove(running, who, 2, session(t), sign, public, consent)
	if err == nil {
		err = d.Check(running, who)
	}
	named(t, name, err, want)
}

// TestFalseMoves: nobody moves a replica's permanent key but that key, and nobody to a key that is not theirs.
func TestFalseMoves(t *testing.T) {
	t.Parallel()
	running, key := renewable(t)
	public, consent := device(t)
	other, stranger := device(t)
	_, thief, _ := ed25519.GenerateKey(nil)
	refused(t, "another key has signed", running, permanent(thief), public, consent, "renewal.certificate: ")
	refused(t, "the next key is somebody else's", running, permanent(key), public, stranger,
		"renewal.consent: ")
	running.Replicas[0].DeviceKey = other
	refused(t, "two replicas have one device", running, permanent(key), other, stranger, "")
	running.Replicas[0].DeviceKey, running.Replicas[1].DeviceKey = nil, public
	refused(t, "back to a file", running, consent, []byte{}, consent, "renewal: an identity key cannot move")
	old := running
	old.Rules = config.ReleaseRules
	if err := old.Validate(); err == nil {
		t.Error("release 1 has keys in devices")
	}
	was := running.Digest()
	running.Replicas[1].DeviceKey = other
	if running.Digest() == was {
		t.Error("replicas can disagree about a key in a device")
	}
}
