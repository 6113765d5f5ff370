package main

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// softToken makes a token in software and returns the URI of a key that it does not have yet.
func softToken(t *testing.T, others ...string) string {
	t.Helper()
	program, err := exec.LookPath("softhsm2-util")
	if err != nil {
		t.Skip("softhsm2-util is not here: install SoftHSM 2 to test keys in tokens")
	}
	dir := t.TempDir()
	settings, pin := filepath.Join(dir, "softhsm2.conf"), filepath.Join(dir, "pin")
	if err := os.WriteFile(settings, []byte("directories.tokendir = "+dir+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(pin, []byte("1234\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("SOFTHSM2_CONF", settings)
	for _, label := range append(others, "prime") {
		out, err := exec.Command(program, "--init-token", "--free", "--label", label, "--pin", "1234", "--so-pin",
			"5678").CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	for _, place := range []string{"/usr/lib/softhsm", "/usr/lib64/softhsm", "/usr/lib64/pkcs11",
		"/usr/local/lib/softhsm"} {
		library := filepath.Join(place, "libsofthsm2.so")
		if _, err := os.Stat(library); err == nil {
			return "pkcs11:token=prime;object=r2?module-path=" + library + "&pin-source=file:" + pin
		}
	}
	t.Skip("the library of SoftHSM 2 is nowhere")
	return ""
}

func do(t *testing.T, does, uri, in string) string {
	t.Helper()
	var out bytes.Buffer
	if err := run([]string{does, uri}, strings.NewReader(in), &out); err != nil {
		t.Fatalf("%s: %v", does, err)
	}
	return out.String()
}

// TestToken: the key is made once, and signs.
func TestToken(t *testing.T) {
	uri := softToken(t)
	fails(t, "the token has no key", "sign", uri)
	text := do(t, "make", uri, "")
	if again := do(t, "make", uri, ""); again != text {
		t.Errorf("the key is another one the second time:\n%s%s", text, again)
	}
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		t.Fatalf("no PEM: %s", text)
	}
	parsed, err := x509.ParsePKIXPublicKey(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	digest := sha256.Sum256([]byte("a statement"))
	if !ecdsa.VerifyASN1(parsed.(*ecdsa.PublicKey), digest[:], []byte(do(t, "sign", uri, "a statement"))) {
		t.Error("the signature is wrong")
	}
	if other := do(t, "make", strings.Replace(uri, "object=r2", "object=r3", 1), ""); other == text {
		t.Error("two names have the same key")
	}
	fails(t, "another id", "make", strings.Replace(uri, "object=r2", "object=r2;id=%07", 1))
	fails(t, "another name", "make", strings.Replace(uri, "object=r2", "object=r4;id=r2", 1))
	if again := do(t, "make", uri, ""); again != text {
		t.Errorf("the key is another one after others were refused:\n%s%s", text, again)
	}
	fails(t, "no token has", "make", strings.Replace(uri, "token=prime", "token=other", 1))
	fails(t, "pin-source", "make", uri+".gone")
	fails(t, "object", "make", strings.Replace(uri, ";object=r2", "", 1))
	fails(t, "process list", "make", strings.Replace(uri, "pin-source=file:", "pin-value=", 1))
}

func TestAllAttributesMustMatch(t *testing.T) {
	uri := softToken(t, "other", "twin", "twin")
	with := func(attributes string) string { return strings.Replace(uri, "token=prime", attributes, 1) }
	out, err := exec.Command("softhsm2-util", "--show-slots").Output()
	if err != nil {
		t.Fatal(err)
	}
	slot, serial := map[string]string{}, map[string]string{}
	for _, m := range regexp.MustCompile(`(?s)\nSlot (\d+).*?Serial number: +(\w+).*?Label: +(\w+)`).
		FindAllStringSubmatch(string(out), -1) {
		slot[m[3]], serial[m[3]] = m[1], m[2]
	}
	for _, wrong := range []string{"serial=" + serial["other"], "slot-id=" + slot["other"], "serial=", "model=x",
		"manufacturer=x", "slot-description=x", "slot-manufacturer=x", "library-description=x", "library-manufacturer=x",
		"library-version=1"} {
		fails(t, "no token has all attributes", "make", with("token=prime;"+wrong))
	}
	fails(t, "match the URI", "make", with("token=twin"))
	fails(t, `"serail" is not`, "make", with("token=prime;serail=1"))
	fails(t, "type=private", "make", with("token=prime;type=cert"))
	fails(t, "object", "make", strings.Replace(uri, "object=r2", "object=", 1))
	key := do(t, "make", with("token=prime;type=private;model=SoftHSM%20v2;manufacturer=SoftHSM%20project;"+
		"library-manufacturer=SoftHSM;slot-id=0"+slot["prime"]+";serial="+serial["prime"]), "")
	for _, same := range []string{"token=prime", "serial=" + serial["prime"], "slot-id=" + slot["prime"]} {
		if do(t, "make", with(same), "") != key {
			t.Errorf("%s selects another token", same)
		}
	}
	fails(t, "the token has no key", "sign", with("token=other"))
}

// TestWrongUse: what is wrong is named, and nothing is made.
func TestWrongUse(t *testing.T) {
	fails(t, "see prime-pkcs11 --help")
	fails(t, "see prime-pkcs11 --help", "burn", "pkcs11:token=a")
	fails(t, "URI", "make", "token=a")
	fails(t, "module-path", "make", "pkcs11:token=a;object=b?module-path=/nowhere.so")
}

func fails(t *testing.T, says string, args ...string) {
	t.Helper()
	var out bytes.Buffer
	err := run(args, strings.NewReader("x"), &out)
	if err == nil || !strings.Contains(err.Error(), says) || out.Len() > 0 {
		t.Errorf("%q: %v, want %q\n%s", args, err, says, out.String())
	}
}

// An endless PIN file is refused before the token's library is loaded.
func TestOversizedPIN(t *testing.T) {
	library, err := os.Executable() // any file
	if err != nil {
		t.Fatal(err)
	}
	fails(t, "/dev/zero: it is larger than 64 KiB", "make",
		"pkcs11:token=prime;object=r2?module-path="+library+"&pin-source=file:/dev/zero")
}
