package reconfig

import (
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/internal/sys/textfile"
)

// A forced reconfiguration has a one-time submission key, which replicas never receive. Its signatures show that an
// operator is submitting the change now, or has completed it (docs/adr/0031-survivors.md).

const (
	domainSubmission = "prime-submission-v1\x00"
	// keyComment starts the signed text of the next configuration, followed by the public key. Operators sign it, so it
	// cannot be removed, and releases that do not know it ignore it.
	keyComment = "# submission key "
	// ChallengeTime is how long a survivor accepts the response to a challenge.
	ChallengeTime = time.Minute
)

// SubmissionKey is the private one-time key of a forced reconfiguration.
type SubmissionKey struct {
	private ed25519.PrivateKey
	change  [32]byte
}

// NewForced is NewDocument for a forced reconfiguration. seed must be random, and becomes the submission key.
func NewForced(c Change, seed [ed25519.SeedSize]byte) (*Document, *SubmissionKey, error) {
	if c.Survivors == nil || c.Survivors.Backup != nil {
		return nil, nil, errors.New("only a forced reconfiguration has a submission key")
	}
	d, err := NewDocument(c)
	if err != nil {
		return nil, nil, err
	}
	private := ed25519.NewKeyFromSeed(seed[:])
	d.next = keyComment + hex.EncodeToString(private.Public().(ed25519.PublicKey)) + "\n" + d.next
	return d, &SubmissionKey{private, d.Digest()}, nil
}

// NeedsKey reports whether d has a submission key. Restores, and forced reconfigurations before release 6, have none.
func (d *Document) NeedsKey() bool {
	return d.Change.Survivors != nil && strings.HasPrefix(d.next, keyComment)
}

// signedByKey verifies a signature of the submission key. A missing or malformed key verifies nothing.
func (d *Document) signedByKey(statement, signature []byte) bool {
	if !d.NeedsKey() {
		return false
	}
	digits, _, _ := strings.Cut(d.next[len(keyComment):], "\n")
	public, err := hex.DecodeString(digits)
	return err == nil && len(public) == ed25519.PublicKeySize && ed25519.Verify(public, statement, signature)
}

// EncodeWithKey returns the operator's change file, which must never be sent to a replica.
func (d *Document) EncodeWithKey(key *SubmissionKey) []byte {
	t := d.text()
	t.SubmissionKey = hex.EncodeToString(key.private.Seed())
	return encode(t)
}

// ParseWithKey is ParseDocument, and also returns the submission key if the text contains one.
func ParseWithKey(text []byte) (*Document, *SubmissionKey, error) {
	d, err := ParseDocument(text)
	if err != nil {
		return nil, nil, err
	}
	var t documentText
	if err := textfile.JSON(textfile.Text(text), &t); err != nil || t.SubmissionKey == "" || t.annotated() {
		return d, nil, err
	}
	if seed, err := hex.DecodeString(t.SubmissionKey); err == nil && len(seed) == ed25519.SeedSize {
		private := ed25519.NewKeyFromSeed(seed)
		if d.signedByKey(nil, ed25519.Sign(private, nil)) {
			return d, &SubmissionKey{private, d.Digest()}, nil
		}
	}
	return nil, nil, fault("submission_key", "pass the file that prime change wrote", "it is not the key of this change")
}

// submissionStatement names the survivor, so that a Byzantine replica cannot present another's challenge as its own.
func submissionStatement(change [32]byte, survivor ed25519.PublicKey, nonce [32]byte) []byte {
	return slices.Concat([]byte(domainSubmission), change[:], nonce[:], survivor)
}

// Respond signs a challenge. survivor is the session key that the challenger has proved on its connection.
func (k *SubmissionKey) Respond(survivor ed25519.PublicKey, nonce [32]byte) []byte {
	return ed25519.Sign(k.private, submissionStatement(k.change, survivor, nonce))
}

// Challenge is a survivor's challenge on one connection. No response matches the zero value.
type Challenge struct {
	Nonce  [32]byte
	Issued time.Time
}

// Response is a signature that a survivor has received for its challenge. The zero value is no response.
type Response struct {
	nonce     [32]byte
	signature []byte
}

// Redeem uses up the challenge. The signature is discarded if the challenge is missing or has expired.
func (c *Challenge) Redeem(signature []byte, now time.Time) Response {
	issued := *c
	*c = Challenge{}
	if now.Sub(issued.Issued) > ChallengeTime {
		return Response{}
	}
	return Response{issued.Nonce, signature}
}

// CheckResponse checks that an operator is submitting d to the survivor that has a session key.
func (d *Document) CheckResponse(r Response, survivor ed25519.PublicKey) error {
	if d.NeedsKey() && !d.signedByKey(submissionStatement(d.Digest(), survivor, r.nonce), r.signature) {
		return fault("submission_key", "submit the file that contains the key, with Prime 1.6.0 or later",
			"the request does not prove that an operator is submitting this forced reconfiguration now")
	}
	return nil
}
