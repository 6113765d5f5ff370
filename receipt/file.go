package receipt

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	// Version is the file format of a receipt with a configuration or documents. Read accepts all formats.
	Version = 1
	// compactVersion is the file format of a receipt with only rosters.
	compactVersion = 2
	// payloadVersion is the file format of a receipt of either kind that carries its payload.
	payloadVersion = 3
	// MaxSize is the size in bytes of the largest file that Read accepts: three times the reconfiguration history that
	// a replica keeps.
	MaxSize = 96 << 20

	format = "prime-receipt"
	// carrierComment starts a configuration that only carries annotations, because the receipt has none of its own.
	carrierComment = "# only for the comments below\n"
)

// ErrFormat means that the input is not a receipt, is damaged, or has a newer format.
var ErrFormat = errors.New("it cannot be read as a receipt")

// heading is what all versions have.
type heading struct {
	Format  string `json:"format"`
	Version int    `json:"version"`
}

// signedText has the signed reply, which is the same in all versions.
type signedText struct {
	heading
	Cluster    digest          `json:"cluster"`
	Epoch      uint32          `json:"epoch"`
	Ordinal    uint64          `json:"ordinal"`
	Index      uint32          `json:"index"`
	Client     digest          `json:"client"`
	Seq        uint64          `json:"seq"`
	Result     []byte          `json:"result"` // base64
	Signatures []signatureText `json:"signatures"`
}

// fullText is a receipt of version 1.
type fullText struct {
	signedText
	Configuration string            `json:"configuration,omitempty"` // cluster.toml
	Changes       []json.RawMessage `json:"changes" max:"65536"`     // a replica keeps at most 16,384
}

// compactText is a receipt of version 2.
type compactText struct {
	signedText
	Update  *digest  `json:"update,omitempty"`
	Rosters []string `json:"rosters" max:"32768"` // more than fit into succession.MaxAnnotated
}

// payloadText is a receipt of version 3. It has the history of either version 1 or version 2.
type payloadText struct {
	signedText
	Payload       []byte            `json:"payload"` // base64
	Rosters       []string          `json:"rosters,omitempty" max:"32768"`
	Configuration string            `json:"configuration,omitempty"`
	Changes       []json.RawMessage `json:"changes,omitempty" max:"65536"`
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

// text returns the receipt as it is written.
func (r *Receipt) text() any {
	text := r.textWithoutPayload()
	if r.Payload == nil {
		return text
	}
	t := payloadText{Payload: r.Payload}
	switch text := text.(type) {
	case compactText:
		t.signedText, t.Rosters = text.signedText, text.Rosters
	case fullText:
		t.signedText, t.Configuration, t.Changes = text.signedText, text.Configuration, text.Changes
	}
	t.Version = payloadVersion
	return t
}

// textWithoutPayload returns a compactText or a fullText.
func (r *Receipt) textWithoutPayload() any {
	t := signedText{heading: heading{format, Version}, Cluster: r.Cluster, Epoch: r.Epoch, Ordinal: r.Ordinal,
		Index: r.Index, Client: r.Client, Seq: r.Seq, Result: append([]byte{}, r.Result...), Signatures: []signatureText{}}
	for _, s := range r.Signatures {
		one := signatureText{s.Replica, s.Count, s.Index, []digest{}, s.Signature}
		for _, sibling := range s.Path {
			one.Path = append(one.Path, sibling)
		}
		t.Signatures = append(t.Signatures, one)
	}
	e := evidenceOf(r.Changes, false)
	if r.compact || r.Configuration == nil && len(e.Changes) == 0 && len(e.Rosters) > 0 {
		compact := compactText{signedText: t, Rosters: append([]string{}, e.Rosters.Texts(succession.MaxAnnotated)...)}
		if compact.Version = compactVersion; r.Update != [32]byte{} {
			compact.Update = (*digest)(&r.Update)
		}
		return compact
	}
	full := fullText{signedText: t, Changes: []json.RawMessage{}}
	annotated := slices.ContainsFunc(e.Changes, provesMembers) // so that the field configuration can be removed
	if r.Configuration != nil {
		full.Configuration = e.Annotate(r.Configuration)
	} else if len(e.Rosters) > 0 || slices.ContainsFunc(e.Changes, (*reconfig.Document).Completed) {
		last := &e.Changes[len(e.Changes)-1].Change.Next
		full.Configuration = e.AnnotateText(append([]byte(carrierComment), last.Encode()...), succession.MaxAnnotated)
	}
	for _, c := range changesOf(e, nil) {
		if c.d != nil && annotated {
			full.Changes = append(full.Changes, c.d.EncodeAnnotated(c.annotations))
		} else if c.d != nil {
			full.Changes = append(full.Changes, c.d.Encode())
		}
	}
	return full
}

// Encode returns the receipt's file content, as indented JSON. A compact receipt stays compact: its file has no
// configuration and no documents. A receipt that has only rosters is written in that form, too.
func (r *Receipt) Encode() []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(r.text()); err != nil {
		panic(err) // all of these values have a JSON
	}
	return b.Bytes()
}

// Read parses a receipt file, which may be untrusted. It verifies no signature. The error is [ErrFormat] or that of the
// reader.
func Read(from io.Reader) (*Receipt, error) {
	text, err := vfs.ReadAll(from, MaxSize)
	if tooLarge, ok := errors.AsType[*vfs.TooLargeError](err); ok {
		return nil, fmt.Errorf("%w: %v", ErrFormat, tooLarge)
	} else if err != nil {
		return nil, err
	}
	r, err := parse(textfile.Text(text))
	if err != nil {
		return nil, fmt.Errorf("%w: %s", ErrFormat, line(err))
	}
	return r, nil
}

func parse(text []byte) (*Receipt, error) {
	var t heading
	err := json.Unmarshal(text, &t)
	switch {
	case t.Format == format && t.Version > payloadVersion:
		return nil, fmt.Errorf("its version is %d, but this binary supports receipts up to version %d: use a newer "+
			"version of Prime", t.Version, payloadVersion)
	case err != nil:
		return nil, textfile.ExplainJSON(text, err)
	case t.Format != format || t.Version < 1:
		return nil, fmt.Errorf("it lacks \"format\": %q or a version", format)
	}
	var file interface{ read() (*Receipt, error) } = new(fullText)
	switch t.Version {
	case compactVersion:
		file = new(compactText)
	case payloadVersion:
		file = new(payloadText)
	}
	// Readers of a valid receipt would take an extra "payload" or a second "result" for signed.
	if err := textfile.JSON(text, file); err != nil {
		return nil, err
	}
	return file.read()
}

func (t *signedText) receipt() *Receipt {
	r := &Receipt{Cluster: t.Cluster, Epoch: t.Epoch, Ordinal: t.Ordinal, Index: t.Index, Client: t.Client, Seq: t.Seq,
		Result: t.Result}
	for _, s := range t.Signatures {
		one := client.Signature{Replica: s.Replica, Count: s.Count, Index: s.Index, Signature: s.Signature}
		for _, sibling := range s.Path {
			one.Path = append(one.Path, sibling)
		}
		r.Signatures = append(r.Signatures, one)
	}
	return r
}

func (t *fullText) read() (*Receipt, error) {
	r := t.receipt()
	if len(t.Configuration) > succession.MaxAnnotated {
		return nil, fmt.Errorf("configuration: it is larger than %d MiB", succession.MaxAnnotated>>20)
	}
	if t.Configuration != "" && !strings.HasPrefix(t.Configuration, carrierComment) {
		c, err := config.ParseCluster("configuration", []byte(t.Configuration))
		if err != nil {
			return nil, err
		}
		r.Configuration = &c
	}
	var e succession.Evidence
	for i, text := range t.Changes {
		if err := readChange(&e, text); err != nil {
			return nil, fmt.Errorf("changes[%d]: %s", i+1, line(err))
		}
	}
	if err := e.ReadAnnotations(t.Configuration); err != nil {
		return nil, fmt.Errorf("configuration: %w", err)
	}
	listRollbacks(&e, r.Epoch)
	r.Changes = changesOf(e, nil)
	return r, nil
}

func (t *compactText) read() (*Receipt, error) {
	r := t.receipt()
	if t.Update != nil {
		if r.Update = *t.Update; r.Update == [32]byte{} { // Verify would take it for absent
			return nil, errors.New("update: it is zero")
		}
	}
	var e succession.Evidence
	for i, text := range t.Rosters {
		if err := e.ReadRoster(text); err != nil {
			return nil, fmt.Errorf("rosters[%d]: %w", i+1, err)
		}
	}
	r.compact, r.Changes = true, changesOf(e, nil)
	return r, nil
}

func (t *payloadText) read() (r *Receipt, err error) {
	switch full := t.Configuration != "" || t.Changes != nil; {
	case t.Payload == nil:
		return nil, errors.New("payload: it is missing")
	case full && t.Rosters != nil:
		return nil, errors.New("rosters: not allowed together with configuration or changes")
	case full:
		r, err = (&fullText{t.signedText, t.Configuration, t.Changes}).read()
	default:
		r, err = (&compactText{signedText: t.signedText, Rosters: t.Rosters}).read()
	}
	if err != nil {
		return nil, err
	}
	r.Payload, r.Update = t.Payload, sha256.Sum256(t.Payload)
	return r, nil
}
