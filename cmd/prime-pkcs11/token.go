package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/ThalesGroup/crypto11"
	"github.com/miekg/pkcs11"
	"github.com/primebft/prime/internal/sys/textfile"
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
	t := &token{}
	if id, ok := uri.GetPathAttribute("id", false); ok {
		t.id = []byte(id)
	}
	if label, ok := uri.GetPathAttribute("object", false); ok {
		t.label = []byte(label)
	}
	if len(t.id) == 0 && len(t.label) == 0 {
		return nil, errors.New("object: specify the name of the key, for example object=r2")
	}
	want, err := tokenAttributes(text, uri)
	if err != nil {
		return nil, err
	}
	if c.SlotNumber, err = findSlot(path, want); err != nil {
		return nil, err
	}
	if t.Context, err = crypto11.Configure(c); err != nil {
		return nil, fmt.Errorf("cannot open the token (check its PIN): %w", err)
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
	return strings.TrimRight(string(textfile.Text(pin)), "\n"), err // editors add a line break
}

// attributes returns the values of the URI attributes that describe a token, its slot and its library.
func attributes(library pkcs11.Info, id uint, slot pkcs11.SlotInfo, token pkcs11.TokenInfo) map[string]string {
	return map[string]string{
		"library-manufacturer": library.ManufacturerID, "library-description": library.LibraryDescription,
		"library-version": fmt.Sprintf("%d.%d", library.LibraryVersion.Major, library.LibraryVersion.Minor),
		"slot-id":         fmt.Sprint(id), "slot-description": slot.SlotDescription,
		"slot-manufacturer": slot.ManufacturerID, "manufacturer": token.ManufacturerID,
		"token": token.Label, "model": token.Model, "serial": token.SerialNumber,
	}
}

// tokenAttributes returns the attributes that a token must have. It refuses unknown ones, which match no token.
func tokenAttributes(text string, uri *pkcs11uri.Pkcs11URI) (map[string]string, error) {
	want, known := map[string]string{}, attributes(pkcs11.Info{}, 0, pkcs11.SlotInfo{}, pkcs11.TokenInfo{})
	path, _, _ := strings.Cut(strings.TrimPrefix(text, "pkcs11:"), "?")
	for attribute := range strings.SplitSeq(path, ";") {
		name, _, _ := strings.Cut(attribute, "=")
		value, _ := uri.GetPathAttribute(name, false)
		var major, minor int
		switch _, selects := known[name]; {
		case name == "slot-id":
			_, _ = fmt.Sscanf(value, "%d", &major) // Parse has checked the numbers
			want[name] = fmt.Sprint(major)
		case name == "library-version":
			_, _ = fmt.Sscanf(value, "%d.%d", &major, &minor)
			want[name] = fmt.Sprintf("%d.%d", major, minor)
		case selects:
			want[name] = strings.TrimRight(value, " \x00") // tokens pad their texts
		case name == "type" && value != "private" && value != "public":
			return nil, errors.New("type: the URI must name a key pair; write type=private, or omit it")
		case name != "type" && name != "object" && name != "id":
			return nil, fmt.Errorf("%q is not a path attribute of RFC 7512; correct or remove it", name)
		}
	}
	if want["token"]+want["serial"]+want["slot-id"] == "" {
		return nil, errors.New("token: specify the name of the token, for example token=prime")
	}
	return want, nil
}

// findSlot returns the slot of the only token that has all attributes. No other token may get the PIN.
func findSlot(path string, want map[string]string) (*int, error) {
	module := pkcs11.New(path)
	if module == nil {
		return nil, fmt.Errorf("module-path: cannot load %s; specify the token's PKCS #11 library", path)
	}
	defer module.Destroy()
	if err := module.Initialize(); err != nil {
		return nil, fmt.Errorf("cannot initialize %s: %w", path, err)
	}
	defer module.Finalize()
	library, infoErr := module.GetInfo()
	slots, err := module.GetSlotList(true)
	err = errors.Join(infoErr, err)
	var found []int
	for _, id := range slots {
		slot, slotErr := module.GetSlotInfo(id)
		token, tokenErr := module.GetTokenInfo(id)
		err = errors.Join(err, slotErr, tokenErr) // an unreadable token matters only if no other matches
		has, matches := attributes(library, id, slot, token), tokenErr == nil
		for name, value := range want {
			matches = matches && strings.TrimRight(has[name], " \x00") == value
		}
		if matches {
			found = append(found, int(id))
		}
	}
	switch len(found) {
	case 0:
		return nil, errors.Join(errors.New("no token has all attributes of the URI; correct or remove the outdated ones, "+
			"and check that the token is connected"), err)
	case 1:
		return &found[0], nil
	}
	return nil, fmt.Errorf("the tokens in the slots %v match the URI; add token=, serial= or slot-id=", found)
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
