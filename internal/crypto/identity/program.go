package identity

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"math/big"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/primebft/prime/internal/sys/subprocess"
)

// Devices other than TPMs need libraries of their makers, which prime does not contain. A device named
// scheme:text is served by the program prime-scheme, which is run once for each thing that it does:
//
//	prime-scheme make scheme:text   makes a key if there is none of this name, and prints its public half
//	prime-scheme sign scheme:text   reads a statement, and prints its signature
//
// Keys are of ECDSA with P-256. Their public half is PEM, PUBLIC KEY; signatures are with SHA-256, in ASN.1, as
// OpenSSL writes them. A program that fails says why in one line of standard error; its exit code is not 0.

const (
	programTime = time.Minute // for each thing; a token may want to be touched
	programText = 16 << 10    // bytes that a program may print
)

// named is what a device is called that has a program.
var named = regexp.MustCompile(`^([a-z][a-z0-9]{0,30}):`)

// program has a program make a key.
func program(ctx context.Context, at string) (*ecdsa.PublicKey, []byte, error) {
	text, err := run(ctx, "make", at, nil)
	if err != nil {
		return nil, nil, err
	}
	block, _ := pem.Decode(text)
	if block != nil {
		parsed, _ := x509.ParsePKIXPublicKey(block.Bytes)
		if key, ok := parsed.(*ecdsa.PublicKey); ok {
			return key, nil, nil
		}
	}
	return nil, nil, fmt.Errorf("%s: the helper program did not print an ECDSA public key (PEM, PUBLIC KEY)", at)
}

// sign has a program sign. The signature is r and s, 32 bytes each.
func sign(ctx context.Context, at string, statement []byte) ([]byte, error) {
	text, err := run(ctx, "sign", at, statement)
	if err != nil {
		return nil, err
	}
	var s struct{ R, S *big.Int }
	rest, err := asn1.Unmarshal(text, &s)
	if err != nil || len(rest) > 0 || s.R.Sign() < 0 || s.S.Sign() < 0 || s.R.BitLen() > 256 ||
		s.S.BitLen() > 256 {
		return nil, fmt.Errorf("%s: the helper program did not print an ECDSA P-256 signature (ASN.1)", at)
	}
	return append(s.R.FillBytes(make([]byte, 32)), s.S.FillBytes(make([]byte, 32))...), nil
}

// run runs the program of a device.
func run(ctx context.Context, does, at string, in []byte) ([]byte, error) {
	scheme := named.FindStringSubmatch(at)
	if scheme == nil {
		return nil, fmt.Errorf("%q is not a device: put the name of its helper program before the colon, such as pkcs11", at)
	}
	name := "prime-" + scheme[1]
	path, err := exec.LookPath(name)
	if err != nil {
		return nil, fmt.Errorf("the helper program %s for the device %s: is not in PATH: install it (see "+
			"docs/operate/keys.md)", name, scheme[1])
	}
	ctx, cancel := context.WithTimeout(ctx, programTime)
	defer cancel()
	out, errs := &limited{stop: cancel}, &limited{stop: cancel}
	c := subprocess.Command(ctx, path, does, at)
	c.Stdin, c.Stdout, c.Stderr = bytes.NewReader(in), out, errs
	err = c.Run()
	if err != nil && c.Process != nil {
		_ = c.Cancel() // each retry would otherwise leave the children of a failed program behind
	}
	switch {
	case out.full || errs.full:
		return nil, fmt.Errorf("%s: %w", name, errTooMuch)
	case ctx.Err() != nil:
		return nil, fmt.Errorf("%s: %w within %s", name, ErrSilent, programTime)
	case err != nil:
		said, _, _ := strings.Cut(strings.TrimSpace(errs.text.String()), "\n")
		return nil, fmt.Errorf("%s: %w: %.400q", name, err, strings.TrimPrefix(said, name+": "))
	}
	return out.text.Bytes(), nil
}

var errTooMuch = fmt.Errorf("it printed more than %d bytes", programText)

// limited keeps what a program prints, up to programText. It stops one that prints more.
type limited struct {
	text bytes.Buffer // not embedded: io.Copy would go around Write
	stop func()
	full bool
}

func (l *limited) Write(b []byte) (int, error) {
	if l.text.Len()+len(b) > programText {
		l.full = true
		l.stop()
		return 0, errTooMuch
	}
	return l.text.Write(b)
}
