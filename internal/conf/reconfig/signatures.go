package reconfig

import (
	"crypto/ed25519"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/primebft/prime/config"
)

// Signatures are those of operators, under one statement.
type Signatures []signature

// signature is that of one operator.
type signature struct {
	operator  ed25519.PublicKey
	signature []byte
}

// SignatureText is a signature as files have it, in hexadecimal digits.
type SignatureText struct {
	Operator  string `json:"operator" toml:"operator"`
	Signature string `json:"signature" toml:"signature"`
}

// ReadSignatures reads the signatures of a file; field is the name of their list. It does not check them.
func ReadSignatures(field string, text []SignatureText) (Signatures, error) {
	var all Signatures
	for i, t := range text {
		at := element(field, i+1)
		operator, err := unhex(at+".operator", t.Operator, ed25519.PublicKeySize)
		if err != nil {
			return nil, err
		}
		sig, err := unhex(at+".signature", t.Signature, ed25519.SignatureSize)
		if err != nil {
			return nil, err
		}
		all = append(all, signature{operator, sig})
	}
	return all, nil
}

// Text is the signatures as files have them.
func (s Signatures) Text() []SignatureText {
	all := make([]SignatureText, len(s))
	for i, one := range s {
		all[i] = SignatureText{hex.EncodeToString(one.operator), hex.EncodeToString(one.signature)}
	}
	return all
}

// Sign adds an operator's signature, unless it is there.
func (s *Signatures) Sign(key ed25519.PrivateKey, statement []byte) {
	operator := key.Public().(ed25519.PublicKey)
	for _, one := range *s {
		if one.operator.Equal(operator) {
			return
		}
	}
	*s = append(*s, signature{operator, ed25519.Sign(key, statement)})
}

// Fit reports whether all signatures are under this statement.
func (s Signatures) Fit(statement []byte) bool {
	for _, one := range s {
		if !ed25519.Verify(one.operator, statement, one.signature) {
			return false
		}
	}
	return true
}

// Outlived reports whether all signatures are under this statement, and one is of somebody who is no operator: the
// operators have changed since.
func (s Signatures) Outlived(statement []byte, operators Operators) bool {
	gone := func(one signature) bool { return operators.index(one.operator) < 0 }
	return s.Fit(statement) && slices.ContainsFunc(s, gone)
}

// Check demands the signatures of enough operators, and no others; field is the name of their list.
func (s Signatures) Check(field string, statement []byte, operators Operators) error {
	if err := operators.Validate(); err != nil {
		for _, p := range config.Problems(err) {
			p.File = OperatorsFile
		}
		return err
	}
	signed := map[int]bool{}
	for i, one := range s {
		at := element(field, i+1)
		who := operators.index(one.operator)
		switch {
		case who < 0:
			return fault(at, "remove it, or get signatures from operators that the replicas' "+OperatorsFile+" lists",
				"%x is not an operator of this cluster", []byte(one.operator[:8]))
		case signed[who]:
			return fault(at, "remove it", "operator %x has signed already", []byte(one.operator[:8]))
		case !ed25519.Verify(one.operator, statement, one.signature):
			return fault(at, "have the operator sign the current document",
				"the signature of operator %x does not match this document", []byte(one.operator[:8]))
		}
		signed[who] = true
	}
	if len(signed) < operators.Quorum {
		return fault(field, fmt.Sprintf("have %d more operators sign it", operators.Quorum-len(signed)),
			"%d operators have signed, but the cluster requires %d", len(signed), operators.Quorum)
	}
	return nil
}
