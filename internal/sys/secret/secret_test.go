package secret

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"testing"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func TestKeys(t *testing.T) {
	public, ed, _ := ed25519.GenerateKey(nil)
	r := must(rsa.GenerateKey(rand.Reader, 1024))
	blocks := []*pem.Block{{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(ed))},
		{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(r))},
		{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(r)},
		{Type: "PRIME PRIVATE KEY SHARE", Headers: map[string]string{"Share-Key": "00"}, Bytes: ed.Seed()}}
	for _, curve := range []elliptic.Curve{elliptic.P256(), elliptic.P384(), elliptic.P521()} {
		k := must(ecdsa.GenerateKey(curve, rand.Reader))
		blocks = append(blocks, &pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(k))},
			&pem.Block{Type: "EC PRIVATE KEY", Bytes: must(x509.MarshalECPrivateKey(k))})
	}
	encode := base64.StdEncoding.EncodeToString
	for _, b := range blocks {
		text, body := string(pem.EncodeToMemory(b)), encode(b.Bytes)
		lines := strings.Split(text, "\n")
		for _, form := range []string{text, strings.Join(lines, " "), strings.Join(lines, ""), strings.Join(lines, `\n`),
			body, strings.Join(lines[1:len(lines)-2], "\r\n"), text[:strings.Index(text, "-----END")], encode([]byte(text))} {
			for _, quoted := range []string{form, strconv.Quote(form), strconv.Quote(strconv.Quote(form))} {
				got := Redact("open " + quoted + ": no such file")
				if !strings.HasSuffix(got, ": no such file") || len(got) > 80 || strings.Contains(got, body[28:40]) {
					t.Errorf("%s in the form %.40q: %s", b.Type, quoted, got)
				}
			}
		}
	}
	for _, key := range []any{public, &r.PublicKey} {
		text := string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(key))}))
		if HasKey(text) || HasKey(encode([]byte(text))) {
			t.Errorf("a public key counts as private: %s", text)
		}
	}
}

func TestCredentials(t *testing.T) {
	for _, form := range []string{"pkcs11:token=a?pin-value=%s&module-path=/x", `"pkcs11:pin-value=%s"`,
		"https://%s@host/path", "address anna:%s@[::1]:2379: too many colons",
		"vault:https://host?token=%s&x=1", "host=db password=%s port=1"} {
		want := fmt.Sprintf(form, Removed)
		if got := Redact(fmt.Sprintf(form, "hunter2")); got != want || Redact(got) != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	for _, text := range []string{"pkcs11:token=prime;object=r2?pin-source=file:/etc/pin", "--number 17:ab@r1",
		"unix:///run/prime@r2/x", "http://a:1,unix://@b", "the file, which contains BEGIN PRIVATE KEY", "unix://@b",
		"/tmp/TestWithAVeryLongNameOfMoreThanFortyThreeLetters1/001/r1", "key=" + strings.Repeat("0f", 32)} {
		if got := Redact(text); got != text {
			t.Errorf("%s became %s", text, got)
		}
	}
	if err := Error(fmt.Errorf("a://b:c/@d: %w", fs.ErrExist)); !errors.Is(err, fs.ErrExist) ||
		strings.Contains(err.Error(), "b:c") {
		t.Errorf("got %v", err)
	}
}
