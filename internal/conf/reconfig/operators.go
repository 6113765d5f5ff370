package reconfig

import (
	"bytes"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/BurntSushi/toml"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

// OperatorsFile is the file in a replica's folder that says who may sign changes.
const OperatorsFile = "operators.toml"

// TrustedFilesRemedy is the remedy for a cluster.toml or operators.toml that is missing or too old. A single replica is
// never a source, because it may be Byzantine.
const TrustedFilesRemedy = "get the current files from an operator " + SeeTrustedFiles

// SeeTrustedFiles refers to the manual's list of the sources of cluster.toml and operators.toml.
const SeeTrustedFiles = `(see "Get trusted files" in docs/operate/recover-cluster.md)`

// QuorumLossRemedy is the remedy if too many replicas have lost their data directories.
const QuorumLossRemedy = "replace the lost replicas with prime change --survivors --replace-replica " +
	`(see "Recover from quorum loss" in docs/operate/recover-cluster.md)`

const (
	// maxOperators is how many operators a cluster may have.
	maxOperators = 64
	// maxOperatorsFile is the largest operators.toml that is read, bytes: five times what one of maxOperators
	// takes.
	maxOperatorsFile = 32 << 10
)

const operatorsForm = `write quorum = 1 and keys = ["…"], with a public key of 64 hexadecimal digits for each operator`

// Operators are who may sign changes of a cluster, and how many of them have to.
type Operators struct {
	Quorum int
	Keys   []ed25519.PublicKey
}

// operatorsText is Operators as files and documents have them.
type operatorsText struct {
	Quorum int      `json:"quorum" toml:"quorum"`
	Keys   []string `json:"keys" toml:"keys"`
}

func (t operatorsText) read() (Operators, error) {
	o := Operators{Quorum: t.Quorum}
	for i, text := range t.Keys {
		key, err := unhex(element("keys", i+1), text, ed25519.PublicKeySize)
		if err != nil {
			return Operators{}, err
		}
		o.Keys = append(o.Keys, key)
	}
	return o, o.Validate()
}

// none reports whether nobody may sign changes.
func (o Operators) none() bool { return o.Quorum == 0 && len(o.Keys) == 0 }

// Validate names the first fault.
func (o Operators) Validate() error {
	if len(o.Keys) < 1 || len(o.Keys) > maxOperators {
		return fault("keys", fmt.Sprintf("list 1 to %d operators", maxOperators), "%d are listed", len(o.Keys))
	}
	if o.Quorum < 1 || o.Quorum > len(o.Keys) {
		return fault("quorum", fmt.Sprintf("write a number from 1 to %d", len(o.Keys)),
			"a quorum of %d is impossible with %d operators", o.Quorum, len(o.Keys))
	}
	for i, key := range o.Keys {
		if len(key) != ed25519.PublicKeySize || bytes.Count(key, []byte{0}) == len(key) {
			return fault(element("keys", i+1), "write the 64 hexadecimal digits of an operator's public key",
				"it is missing or all zero")
		}
		if config.WeakKey(key) {
			return fault(element("keys", i+1), "write the public key that prime operators keygen printed", "%s",
				config.WeakKeyFault)
		}
		if first := o.index(key); first != i {
			return fault(element("keys", i+1), "list every operator once", "it is the same as %s",
				element("keys", first+1))
		}
	}
	return nil
}

// index is where a key is, -1 if it is no operator's.
func (o Operators) index(key ed25519.PublicKey) int {
	for i := range o.Keys {
		if o.Keys[i].Equal(key) {
			return i
		}
	}
	return -1
}

// Encode writes o as an operators.toml.
func (o Operators) Encode() []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "# Who may sign changes of this cluster, by public key, and how many of them have to.\n"+
		"# This file is the same at every replica.\nquorum = %d\nkeys = [\n", o.Quorum)
	for _, key := range o.Keys {
		fmt.Fprintf(&b, "  %q,\n", hex.EncodeToString(key))
	}
	b.WriteString("]\n")
	return b.Bytes()
}

// ReadOperators reads the operators.toml of a replica's folder. The error is fs.ErrNotExist where there is
// none.
func ReadOperators(dir string) (Operators, error) {
	path := filepath.Join(dir, OperatorsFile)
	data, err := fsutil.ReadUpTo(path, maxOperatorsFile)
	if vfs.IsTooLarge(err) {
		return Operators{}, &config.Problem{File: path, What: fsutil.Reason(err), Remedy: operatorsForm}
	} else if err != nil {
		return Operators{}, fmt.Errorf("cannot read the operator keys: %w", err)
	}
	o, err := parseOperators(data)
	for _, p := range config.Problems(err) {
		p.File = path
	}
	return o, err
}

// parseOperators reads the text of an operators.toml.
func parseOperators(data []byte) (Operators, error) {
	data = textfile.Text(data)
	if textfile.TooComplex(data) > 0 {
		return Operators{}, fault("", operatorsForm, "its tables or lists nest too deep")
	}
	var t operatorsText
	meta, err := toml.Decode(string(data), &t)
	if err != nil {
		p := &config.Problem{What: short(err.Error()), Remedy: operatorsForm}
		if at, ok := errors.AsType[toml.ParseError](err); ok {
			p.Line, p.What = at.Position.Line, short(at.Message)
		}
		if f := textfile.CheckLine(data, p.Line); f != nil {
			p.Line, p.What, p.Remedy = f.Line, f.What, f.Remedy
		}
		return Operators{}, p
	}
	if unknown := meta.Undecoded(); len(unknown) > 0 {
		return Operators{}, fault(short(unknown[0].String()), "remove it", "there is no such setting")
	}
	if key, earlier := textfile.Respelled(meta.Keys()); key != "" {
		return Operators{}, fault(key, "remove one of them", "it is another spelling of %s", earlier)
	}
	return t.read()
}

// text returns the operators as files and documents have them.
func (o Operators) text() operatorsText {
	t := operatorsText{Quorum: o.Quorum, Keys: make([]string, len(o.Keys))}
	for i, key := range o.Keys {
		t.Keys[i] = hex.EncodeToString(key)
	}
	return t
}

// readOptional is read, but accepts no operators at all, as in a key rotation of a cluster that has none.
func (t operatorsText) readOptional() (Operators, error) {
	if t.Quorum == 0 && len(t.Keys) == 0 {
		return Operators{}, nil
	}
	return t.read()
}

// MarshalJSON writes the keys as operators.toml has them.
func (o Operators) MarshalJSON() ([]byte, error) { return json.Marshal(o.text()) }

// UnmarshalJSON reads what MarshalJSON wrote, and refuses operators that are not valid, but for none at all.
func (o *Operators) UnmarshalJSON(data []byte) error {
	var t operatorsText
	err := json.Unmarshal(data, &t)
	if err == nil {
		*o, err = t.readOptional()
	}
	return err
}
