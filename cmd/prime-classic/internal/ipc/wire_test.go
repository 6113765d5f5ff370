package ipc

import (
	"bytes"
	"crypto/rsa"
	"encoding/hex"
	"errors"
	"math/big"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
)

// The vectors were captured from the C programs on a little-endian machine. [n] stands for n zero bytes.
const (
	modulus32 = `a14b81875ad9c8dfe191d79cf1c5f4a6a2f86532e5d04c7756e9b612ac58f49ca8c2d8ed38c5990a906362f891f46ee2
		c05cc97950311e182143903349ac3c2cf50111c6cae68d5a718db02557c9d46fd59e298b1ad3888332305ee52f359676
		18ca921455385ba85ce3bc639a7f58904002a2a81d96f3acad81e25a35a23d5b`
	updateV4 = `4c9775d65a161aafe91d741db2b9333fcea067fe880119eb2a4cd2fad43eb4325de63fe60c33dd3c5416cc34601be07c
		6a9d53c512ed9ec21667bc367f6b41ec2efe86d70e95e20dcb34c897b03b50c9c54e3c34958c555014c5d32aff5f7511
		a9d37fafa833776704b0ecebacc8062851aea8a5430923f87d541092432f37b8
		[8] 20000000 3c010000 2e000000 187c336b [8] 20000000 0100007f 081d0000 01000000 [300]`
	unsignedV3     = `[136] 20000000 3c010000 2e000000 187c336b [4] 20000000 0100007f 081d0000 01000000 [300]`
	unsignedV30    = `[136] 20000000 40010000 1e000000 20000000 0100007f 081d0000 187c336b 01000000 [300]`
	deliveryHeader = `[136] 02000000 4c010000 2f000000 197c336b [8] `
)

var captured = Event{Sender: 32, Incarnation: 0x6b337c18, Seq: 1}

func vector(t testing.TB, text string) (b []byte) {
	for word := range strings.FieldsSeq(text) {
		if zeros, err := strconv.Atoi(strings.Trim(word, "[]")); err == nil && word[0] == '[' {
			word = strings.Repeat("00", zeros)
		}
		part, err := hex.DecodeString(word)
		if err != nil {
			t.Fatal(err)
		}
		b = append(b, part...)
	}
	return b
}

func capturedKeys(t testing.TB) Keys {
	return Keys{32: &rsa.PublicKey{N: new(big.Int).SetBytes(vector(t, modulus32)), E: 3}}
}

func TestUpdateVectors(t *testing.T) {
	keys, update := capturedKeys(t), vector(t, updateV4)
	if e, err := V4.ParseUpdate(update, keys); err != nil || e != captured {
		t.Errorf("got %v, %v", e, err)
	}
	for i := range update {
		changed := bytes.Clone(update)
		changed[i] ^= 1
		if _, err := V4.ParseUpdate(changed, keys); err == nil {
			t.Errorf("accepted a change of byte %d", i)
		}
	}
	old := vector(t, unsignedV3)
	if _, err := V3.ParseUpdate(old, keys); !errors.Is(err, ErrSignature) || V3.update(old) != captured {
		t.Errorf("3.3: got %v, %v", V3.update(old), err)
	}
	for _, other := range []string{updateV4, unsignedV30} {
		if _, err := V3.ParseUpdate(vector(t, other), keys); err == nil || !strings.Contains(err.Error(), "--protocol") {
			t.Errorf("another version: %v", err)
		}
	}
}

func TestDeliveryVectors(t *testing.T) {
	const started = 0x6b337c19
	signal := func(s Signal, replica int, incarnation, seq uint32) Event {
		e := s.From(replica)
		e.Incarnation, e.Seq = incarnation, seq
		return e
	}
	for _, c := range []struct {
		event   Event
		ordinal uint32
		text    string
	}{
		{signal(Reset, 2, started, 0), 0, "02000000 197c336b [8] 01000000 01000000 [144] 02000000 [4] 67000000 [152]"},
		{signal(NoOp, 2, started, 0), 1,
			"02000000 197c336b [4] 01000000 01000000 01000000 [144] 02000000 [4] 65000000 [152]"},
		{captured, 2, "20000000 187c336b 01000000 02000000 01000000 01000000 [308]"},
		{signal(Transfer, 1, 0x6b337c2d, 1), 4,
			"01000000 2d7c336b 01000000 04000000 01000000 01000000 [144] 01000000 [4] 66000000 [152]"},
	} {
		d, want := Delivery{2, started, Position{c.ordinal, 1, 1}, c.event}, vector(t, deliveryHeader+c.text)
		if got := V4.EncodeDelivery(d); !bytes.Equal(got, want) {
			t.Errorf("got  %x\nwant %x", got, want)
		}
		if got, err := V4.ParseDelivery(want); err != nil || got != d {
			t.Errorf("ordinal %d: parsed %v, %v", c.ordinal, got, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	keys, signed := capturedKeys(f), vector(f, updateV4)
	for _, seed := range []string{"", updateV4, unsignedV3, unsignedV30, deliveryHeader + "[332]"} {
		f.Add(vector(f, seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if sender, _, ok := PeekUpdate(b); ok && sender > MaxSender {
			t.Errorf("accepted sender %d", sender)
		}
		for _, l := range []Layout{V3, V4} {
			if _, err := l.ParseUpdate(l.Pad(bytes.Clone(b)), keys); err == nil && !bytes.Equal(b, signed) {
				t.Error("accepted an update that the client never signed")
			}
			if d, err := l.ParseDelivery(b); err == nil {
				if again, err := l.ParseDelivery(l.EncodeDelivery(d)); err != nil || again != d {
					t.Errorf("%v became %v, %v", d, again, err)
				}
			}
		}
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestKeyFiles(t *testing.T) {
	dir, owner := t.TempDir(), Client(32)
	generate := func(want bool) string {
		t.Helper()
		if wrote, err := owner.Generate(dir); err != nil || wrote != want {
			t.Fatalf("wrote a file: %v, %v", wrote, err)
		}
		text, err := os.ReadFile(dir + "/public_client_32.key")
		must(t, err)
		return string(text)
	}
	public := generate(true)
	if info, err := os.Stat(dir + "/private_client_32.key"); err != nil || info.Mode() != 0o600 {
		t.Errorf("private key: %v, %v", info, err)
	}
	must(t, os.Remove(owner.PublicFile(dir)))
	if generate(true) != public {
		t.Error("the private key was replaced")
	}
	must(t, os.Remove(owner.PrivateFile(dir)))
	if generate(false) != public {
		t.Error("the public key was replaced")
	}
	textfiletest.Saved(t, "public key", public, func(data []byte) (any, error) {
		must(t, os.WriteFile(owner.PublicFile(dir), data, 0o644))
		key, _, err := readKey(owner.PublicFile(dir), 2)
		return key, err
	})
	for text, valid := range map[string]bool{"\ufeff" + strings.ReplaceAll(public, "\n", "\r\n"): true, "": false,
		public[2:]: false, public[:257]: false, public[:257] + "1": false, "-" + public: false, "x y": false} {
		must(t, os.WriteFile(owner.PublicFile(dir), []byte(text), 0o644))
		if _, err := owner.Generate(dir); (err == nil) != valid {
			t.Errorf("%q: %v", text, err)
		}
	}
}
