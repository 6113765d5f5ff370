package receipt_test

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
	"github.com/primebft/prime/receipt"
)

func TestReceiptCarriesItsPayload(t *testing.T) {
	t.Parallel()
	h := historyAt(8)
	for _, payload := range []string{"open", ""} {
		result := namedResult(h.epochs[0], payload, payload)
		for _, r := range []*receipt.Receipt{must(receipt.Get(t.Context(), result)), must(receipt.New(result))} {
			if err := r.Attach([]byte("close")); !errors.Is(err, receipt.ErrPayload) || r.Payload != nil {
				t.Errorf("another payload: %v", err)
			}
			must(0, r.Attach([]byte(payload)))
			text := r.Encode()
			read := must(receipt.Read(bytes.NewReader(text)))
			if _, err := read.Verify(h.trust(1)); err != nil || read.Payload == nil || string(read.Payload) != payload ||
				!bytes.Equal(read.Encode(), text) || (read.Configuration == nil) != (r.Configuration == nil) {
				t.Errorf("%v: %s", err, text)
			}
			read.Payload = []byte("close")
			if _, err := read.Verify(h.trust(1)); !errors.Is(err, receipt.ErrSignatures) {
				t.Errorf("a modified field: %v", err)
			}
			if _, err := verify(read, h.trust(1)); !errors.Is(err, receipt.ErrSignatures) {
				t.Errorf("a modified file: %v", err)
			}
		}
	}
	if err := must(receipt.New(namedResult(h.epochs[0], "open", "close"))).Attach([]byte("open")); err == nil {
		t.Error("a payload that only r1 has signed is attached")
	}
}

func TestMalformedPayloadFiles(t *testing.T) {
	t.Parallel()
	r := must(receipt.New(namedResult(historyAt(8).epochs[0], "open", "open")))
	must(0, r.Attach([]byte("open")))
	text := r.Encode()
	edit := func(old, now string) []byte { return bytes.Replace(text, []byte(old), []byte(now), 1) }
	for says, bad := range map[string][]byte{
		"payload: it is missing": edit(`"payload": "b3Blbg==",`, ""),
		"not allowed together":   edit(`"payload"`, `"rosters": [], "payload"`),
		`unknown field "update"`: edit(`"payload"`, `"update": "", "payload"`),
	} {
		_, err := receipt.Read(bytes.NewReader(bad))
		if !errors.Is(err, receipt.ErrFormat) || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", says, err)
		}
	}
	for field, altered := range textfiletest.Ambiguous(text) {
		if _, err := receipt.Read(bytes.NewReader(altered)); !errors.Is(err, receipt.ErrFormat) {
			t.Errorf("field %s: %v", field, err)
		}
	}
}

// TestStoredReceiptWithPayload: a receipt of version 3 from a real cluster stays valid. Its files never change.
func TestStoredReceiptWithPayload(t *testing.T) {
	t.Parallel()
	r := must(receipt.Read(bytes.NewReader(must(os.ReadFile("testdata/version3/receipt.json")))))
	v, err := r.Verify(must(receipt.LoadTrust("testdata/version3")))
	if err != nil || v.Basis != receipt.Forward || len(v.Signers) != 4 || string(r.Payload) != `{"pay":100}` {
		t.Errorf("%+v, %v", v, err)
	}
}
