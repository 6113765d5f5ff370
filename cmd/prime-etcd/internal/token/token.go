// Package token makes and checks what a front gives to a user who knew the password. A token is signed, so that every
// front can check it without a shared secret, and no replica can make one.
package token

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"slices"
	"sync"
	"time"
)

const (
	// MaxBytes is the length of the longest token that is looked at. It has room for a name of 2,800 bytes.
	MaxBytes = 4096
	// Remembered is how many tokens a Checker knows without checking their signatures again.
	Remembered = 4096
)

// domain sets these signatures apart from all others of the front's key.
const domain = "prime-etcd token 1\x00"

// fixed is the length of what precedes the name: signer, stamp, revision, expiry.
const fixed = 32 + 32 + 8 + 8

// Claims is what a token says.
type Claims struct {
	User     string
	Stamp    [32]byte  // stands for the user's password
	Revision uint64    // of the users and roles, when the password was checked
	Expires  time.Time // unless the token is used before then
	Signer   [32]byte  // set by Check, ignored by Sign
}

// ID identifies a token that Check has accepted, however its text is spelled. The first 8 bytes depend only on the
// user. The token cannot be derived from it.
func (c Claims) ID() (id [24]byte) {
	user, whole := sha256.Sum256([]byte(c.User)), sha256.Sum256(c.encode())
	copy(id[:8], user[:])
	copy(id[8:], whole[:])
	return id
}

func (c Claims) encode() []byte {
	body := append(append(make([]byte, 0, fixed+len(c.User)), c.Signer[:]...), c.Stamp[:]...)
	body = binary.BigEndian.AppendUint64(body, c.Revision)
	body = binary.BigEndian.AppendUint64(body, uint64(c.Expires.UnixMilli()))
	return append(body, c.User...)
}

// Sign makes a token that counts in one cluster.
func Sign(key ed25519.PrivateKey, cluster [32]byte, c Claims) string {
	c.Signer = [32]byte(key.Public().(ed25519.PublicKey))
	body := c.encode()
	return base64.RawURLEncoding.EncodeToString(append(body, ed25519.Sign(key, signed(cluster, body))...))
}

func signed(cluster [32]byte, body []byte) []byte {
	return slices.Concat([]byte(domain), cluster[:], body)
}

// Checker checks the signatures of one cluster's tokens. Many goroutines may use it at once.
type Checker struct {
	cluster [32]byte
	admits  func(signer [32]byte) bool

	mu    sync.RWMutex
	known map[string]Claims
}

// NewChecker takes the tokens of those signers that admits is true of. It asks at each use: fronts can be removed.
func NewChecker(cluster [32]byte, admits func(signer [32]byte) bool) *Checker {
	return &Checker{cluster: cluster, admits: admits, known: map[string]Claims{}}
}

// Check returns what a token says, if an admitted front has signed it. Expiry and stamp are the caller's to compare.
func (k *Checker) Check(token string) (Claims, bool) {
	k.mu.RLock()
	c, ok := k.known[token]
	k.mu.RUnlock()
	if ok {
		return c, k.admits(c.Signer)
	}
	if c, ok = k.verify(token); !ok {
		return Claims{}, false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.known) >= Remembered {
		for old := range k.known {
			delete(k.known, old)
			break
		}
	}
	k.known[token] = c
	return c, true
}

func (k *Checker) verify(token string) (Claims, bool) {
	if len(token) > MaxBytes {
		return Claims{}, false
	}
	raw, err := base64.RawURLEncoding.Strict().DecodeString(token)
	if err != nil || len(raw) < fixed+ed25519.SignatureSize {
		return Claims{}, false
	}
	body, signature := raw[:len(raw)-ed25519.SignatureSize], raw[len(raw)-ed25519.SignatureSize:]
	c := Claims{
		Signer:   [32]byte(body),
		Stamp:    [32]byte(body[32:]),
		Revision: binary.BigEndian.Uint64(body[64:]),
		Expires:  time.UnixMilli(int64(binary.BigEndian.Uint64(body[72:]))),
		User:     string(body[fixed:]),
	}
	return c, k.admits(c.Signer) && ed25519.Verify(c.Signer[:], signed(k.cluster, body), signature)
}
