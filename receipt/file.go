package receipt

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/textfile"
)

const (
	// Version is the file format that Encode writes. Read accepts it and all earlier formats.
	Version = 1
	// MaxSize is the size in bytes of the largest file that Read accepts: three times the reconfiguration history that
	// a replica keeps.
	MaxSize = 96 << 20

	format = "prime-receipt"
)

// ErrFormat means that the input is not a receipt, is damaged, or has a newer format.
var ErrFormat = errors.New("it cannot be read as a receipt")

// heading is what all versions have.
type heading struct {
	Format  string `json:"format"`
	Version int    `json:"version"`
}

// fileText is a receipt as it is written.
type fileText struct {
	heading
	Cluster       digest            `json:"cluster"`
	Epoch         uint32            `json:"epoch"`
	Ordinal       uint64            `json:"ordinal"`
	Index         uint32            `json:"index"`
	Client        digest            `json:"client"`
	Seq           uint64            `json:"seq"`
	Result        []byte            `json:"result"` // base64
	Signatures    []signatureText   `json:"signatures"`
	Configuration string            `json:"configuration,omitempty"` // cluster.toml
	Changes       []json.RawMessage `json:"changes" max:"65536"`     // a replica keeps at most 16,384
}

type signatureText struct {
	Replica   int       `json:"replica"`
	Count     uint16    `json:"count"`
	Index     uint16    `json:"index"`
	Path      []digest  `json:"path"`
	Signature signature `json:"signature"`
}

// digest and signature are written in hexadecimal digits.
type (
	digest    [32]byte
	signature [64]byte
)

func (d digest) MarshalText() ([]byte, error)        { return hex.AppendEncode(nil, d[:]), nil }
func (d *digest) UnmarshalText(text []byte) error    { return unhex(d[:], text) }
func (s signature) MarshalText() ([]byte, error)     { return hex.AppendEncode(nil, s[:]), nil }
func (s *signature) UnmarshalText(text []byte) error { return unhex(s[:], text) }

func unhex(to, text []byte) error {
	if len(text) == 2*len(to) {
		if _, err := hex.Decode(to, text); err == nil {
			return nil
		}
	}
	return fmt.Errorf("%.20q is not %d hexadecimal digits", text, 2*len(to))
}

// Encode returns the receipt's file content, as indented JSON.
func (r *Receipt) Encode() []byte {
	t := fileText{heading: heading{format, Version}, Cluster: r.Cluster, Epoch: r.Epoch, Ordinal: r.Ordinal,
		Index: r.Index, Client: r.Client, Seq: r.Seq, Result: append([]byte{}, r.Result...),
		Signatures: []signatureText{}, Changes: []json.RawMessage{}}
	for _, s := range r.Signatures {
		one := signatureText{s.Replica, s.Count, s.Index, []digest{}, s.Signature}
		for _, sibling := range s.Path {
			one.Path = append(one.Path, sibling)
		}
		t.Signatures = append(t.Signatures, one)
	}
	if r.Configuration != nil {
		t.Configuration = string(r.Configuration.Encode())
	}
	for _, d := range documents(r.Changes) {
		t.Changes = append(t.Changes, d.Encode())
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(t); err != nil {
		panic(err) // all of these values have a JSON
	}
	return b.Bytes()
}

// Read parses a receipt file, which may be untrusted. It verifies no signature. The error is [ErrFormat] or that of the
// reader.
func Read(from io.Reader) (*Receipt, error) {
	text, err := io.ReadAll(io.LimitReader(from, MaxSize+1))
	if err != nil {
		return nil, err
	}
	if len(text) > MaxSize {
		return nil, fmt.Errorf("%w: it is larger than %d MiB", ErrFormat, MaxSize>>20)
	}
	r, err := parse(textfile.Text(text))
	if err != nil {
		return nil, fmt.Errorf("%w: %s", ErrFormat, line(err))
	}
	return r, nil
}

func parse(text []byte) (*Receipt, error) {
	var t fileText
	err := json.Unmarshal(text, &t.heading)
	switch {
	case t.Format == format && t.Version > Version:
		return nil, fmt.Errorf("its version is %d, but this binary supports receipts up to version %d: use a newer "+
			"version of Prime", t.Version, Version)
	case err != nil:
		return nil, err
	case t.Format != format || t.Version < 1:
		return nil, fmt.Errorf("it lacks \"format\": %q or a version", format)
	}
	// Readers of a valid receipt would take an extra "payload" or a second "result" for signed.
	if err := textfile.JSON(text, &t); err != nil {
		return nil, err
	}
	return t.read()
}

func (t *fileText) read() (*Receipt, error) {
	r := &Receipt{Cluster: t.Cluster, Epoch: t.Epoch, Ordinal: t.Ordinal, Index: t.Index, Client: t.Client, Seq: t.Seq,
		Result: t.Result}
	for _, s := range t.Signatures {
		one := client.Signature{Replica: s.Replica, Count: s.Count, Index: s.Index, Signature: s.Signature}
		for _, sibling := range s.Path {
			one.Path = append(one.Path, sibling)
		}
		r.Signatures = append(r.Signatures, one)
	}
	if t.Configuration != "" {
		c, err := config.ParseCluster("configuration", []byte(t.Configuration))
		if err != nil {
			return nil, err
		}
		r.Configuration = &c
	}
	for i, text := range t.Changes {
		var c Change
		if err := c.UnmarshalJSON(text); err != nil {
			return nil, fmt.Errorf("changes[%d]: %s", i+1, line(err))
		}
		r.Changes = append(r.Changes, c)
	}
	return r, nil
}
