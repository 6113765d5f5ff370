package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/primebft/prime/internal/sys/secret"
	"github.com/primebft/prime/internal/sys/vfs"
)

const usage = `prime runs this helper to use a PKCS #11 token. You can also run it to test a token:
  prime-pkcs11 make URI   create an ECDSA P-256 key unless the token has one with this name, and print the
                          public key
  prime-pkcs11 sign URI   sign the SHA-256 digest of standard input
The URI (RFC 7512) selects the library, token and key, for example
  pkcs11:token=prime;object=r2?module-path=/usr/lib/softhsm/libsofthsm2.so&pin-source=file:/etc/prime/pin
`

func main() {
	if err := run(os.Args[1:], os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "prime-pkcs11:", strings.ReplaceAll(secret.Redact(err.Error()), "\n", " "))
		os.Exit(1)
	}
}

func run(args []string, in io.Reader, out io.Writer) error {
	if len(args) == 1 && (args[0] == "--help" || args[0] == "-h" || args[0] == "help") {
		_, err := io.WriteString(out, usage)
		return err
	}
	if len(args) != 2 {
		return errors.New("specify make or sign, and the URI of a key; see prime-pkcs11 --help")
	}
	does := map[string]func(*token, io.Reader, io.Writer) error{"make": provide, "sign": sign}[args[0]]
	if does == nil {
		return fmt.Errorf("%q is not make or sign: see prime-pkcs11 --help", args[0])
	}
	t, err := open(args[1])
	if err != nil {
		return err
	}
	defer t.Close()
	return does(t, in, out)
}

// provide prints the public half of the token's key, which it makes if there is none.
func provide(t *token, _ io.Reader, out io.Writer) error {
	key, err := t.key()
	if errors.Is(err, errNoKey) {
		key, err = t.generate()
	}
	if err != nil {
		return err
	}
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return err
	}
	return pem.Encode(out, &pem.Block{Type: "PUBLIC KEY", Bytes: der})
}

// maxStatement is the size limit of the input to sign, in bytes. The statements of prime are much shorter.
const maxStatement = 64 << 10

// sign prints the signature of what it reads.
func sign(t *token, in io.Reader, out io.Writer) error {
	statement, err := vfs.ReadAll(in, maxStatement)
	if err != nil {
		return fmt.Errorf("cannot sign standard input: %w", err)
	}
	key, err := t.key()
	if err != nil {
		return err
	}
	digest := sha256.Sum256(statement)
	signature, err := key.Sign(nil, digest[:], crypto.SHA256)
	if err != nil {
		return fmt.Errorf("the token failed to sign: %w", err)
	}
	if public, ok := key.Public().(*ecdsa.PublicKey); !ok || !ecdsa.VerifyASN1(public, digest[:], signature) {
		return errors.New("the token returned an invalid signature")
	}
	_, err = out.Write(signature)
	return err
}
