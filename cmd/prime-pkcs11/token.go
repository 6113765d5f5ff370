package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/ThalesGroup/crypto11"
	"github.com/primebft/prime/internal/sys/vfs"
	pkcs11uri "github.com/stefanberger/go-pkcs11uri"
)

// token is a token with a session, and the name of a key.
type token struct {
	*crypto11.Context
	id, label []byte
}

var errNoKey = errors.New("the token has no key of this name")

// open opens the token that a URI names.
func open(text string) (*token, error) {
	uri := pkcs11uri.New()
	if err := uri.Parse(text); err != nil {
		return nil, fmt.Errorf("the URI cannot be read: %w", err)
	}
	if _, ok := uri.GetQueryAttribute("pin-value", false); ok {
		return nil, errors.New("pin-value: every user of this machine can see it in the process list; " +
			"store the PIN in a file that only the replica's user can read, and use pin-source=file:/path instead")
	}
	uri.SetAllowAnyModule(true)
	path, err := uri.GetModule()
	if err != nil {
		return nil, fmt.Errorf("module-path: specify the path of the token's PKCS #11 library: %w", err)
	}
	c := &crypto11.Config{Path: path, LoginNotSupported: !uri.HasPIN()}
	if uri.HasPIN() {
		if c.Pin, err = readPIN(uri); err != nil {
			return nil, fmt.Errorf("pin-source: %w", err)
		}
	}
	if err := which(uri, c); err != nil {
		return nil, err
	}
	t := &token{}
	if id, ok := uri.GetPathAttribute("id", false); ok {
		t.id = []byte(id)
	}
	if label, ok := uri.GetPathAttribute("object", false); ok {
		t.label = []byte(label)
	}
	if t.id == nil && t.label == nil {
		return nil, errors.New("object: specify the name of the key, for example object=r2")
	}
	if t.Context, err = crypto11.Configure(c); err != nil {
		return nil, fmt.Errorf("cannot open the token (check its name and PIN): %w", err)
	}
	return t, nil
}

// readPIN reads the file that pin-source names. The URI's own method GetPIN has no size limit.
func readPIN(uri *pkcs11uri.Pkcs11URI) (string, error) {
	source, _ := uri.GetQueryAttribute("pin-source", false)
	file, err := url.ParseRequestURI(source)
	if err != nil || file.Scheme != "" && file.Scheme != "file" || !filepath.IsAbs(file.Path) {
		return "", errors.New("the value is not an absolute path; write pin-source=file:/path") // it may be the PIN
	}
	f, err := vfs.Open(file.Path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	pin, err := vfs.ReadAll(f, vfs.MaxSecret)
	return strings.TrimRight(string(pin), "\r\n"), err // editors add a line break
}

// which says which of the library's tokens is meant.
func which(uri *pkcs11uri.Pkcs11URI, c *crypto11.Config) error {
	slot, ok := uri.GetPathAttribute("slot-id", false)
	c.TokenSerial, _ = uri.GetPathAttribute("serial", false)
	c.TokenLabel, _ = uri.GetPathAttribute("token", false)
	switch {
	case ok:
		n, err := strconv.Atoi(slot)
		if err != nil {
			return fmt.Errorf("slot-id: %q is not a number", slot)
		}
		c.SlotNumber, c.TokenSerial, c.TokenLabel = &n, "", ""
	case c.TokenSerial != "":
		c.TokenLabel = ""
	case c.TokenLabel == "":
		return errors.New("token: specify the name of the token, for example token=prime")
	}
	return nil
}

// key finds the key.
func (t *token) key() (crypto11.Signer, error) {
	keys, err := t.FindKeyPairs(t.id, t.label)
	switch {
	case err != nil:
		return nil, fmt.Errorf("the token's key cannot be used: %w", err)
	case len(keys) == 0:
		return nil, errNoKey
	case len(keys) > 1:
		return nil, fmt.Errorf("the token has %d keys of this name: add ;id= to the URI", len(keys))
	}
	key := keys[0]
	if public, ok := key.Public().(*ecdsa.PublicKey); !ok || public.Curve != elliptic.P256() {
		return nil, errors.New("the token's key of this name is not an ECDSA P-256 key; choose another name")
	}
	return key, nil
}

// generate makes the key, which cannot leave the token. It refuses to make a second one of a name: nobody could say by
// that which is meant.
func (t *token) generate() (crypto11.Signer, error) {
	id, label := t.id, t.label
	if id != nil && label != nil {
		named, err := t.FindKeyPairs(nil, label)
		numbered, err2 := t.FindKeyPairs(id, nil)
		switch err = errors.Join(err, err2); {
		case err != nil:
			return nil, fmt.Errorf("the token's keys cannot be listed: %w", err)
		case len(named) > 0:
			return nil, fmt.Errorf("object: the token has a key %q with another id: choose another name, or omit id to "+
				"use that key", label)
		case len(numbered) > 0:
			return nil, fmt.Errorf("id: the token has a key with the id %x and another name: choose another id", id)
		}
	}
	if id == nil {
		id = label
	}
	if label == nil {
		label = id
	}
	key, err := t.GenerateECDSAKeyPairWithLabel(id, label, elliptic.P256())
	if err != nil {
		return nil, fmt.Errorf("the token failed to generate a key: %w", err)
	}
	return key, nil
}
