package reconfig

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/textfile"
)

const (
	// MaxDocument is the largest document, bytes. JSON writes some characters of a cluster.toml with two.
	MaxDocument = 2*maxCluster + 2*maxRest
	// maxCluster is the largest cluster.toml that package config reads, bytes.
	maxCluster = 4 << 20
	// maxRest is how large the change without the next cluster.toml may be, and the signatures, bytes. Those of
	// maxOperators take a third of it.
	maxRest = 64 << 10
)

// version is the latest form of documents that this program reads. Only those that name a series need it, and those
// that name a backup have form 3. Renewals, resets and what survivors begin have form 2, all others form 1. Unknown
// fields are refused, so a new field needs a new version.
const version = 4

const domainChange = "prime-change-v1\x00"

// Change ends an epoch and begins the next one.
type Change struct {
	Cluster   [32]byte
	Epoch     uint32         // that it begins: one more than the running one
	Before    [32]byte       // config.Cluster.Digest of the running epoch
	Next      config.Cluster // of the next epoch; Next.Epoch is Epoch, Next.ID is Cluster
	Until     time.Time      // ordered time after which it cannot be decided any more
	Absent    []int          // replicas of the running epoch that need not vote, by id
	Operators Operators      // who may sign the change after this one
	Survivors *Survivors     // nil: the cluster decides the change
	Renewal   *Renewal       // of one replica; nil: operators want the change
	Reset     *Reset         // the cluster begins anew; nil: it goes on with its state
	Series    [32]byte       // whose later epochs it can end, too (see AllowRebase); zero if there is none
}

// Document is a change as operators sign it. It does not change but for signatures.
type Document struct {
	Change     Change
	next       string // the cluster.toml of Change.Next, as it was signed
	signatures Signatures
	original   *Document // that it was rebased from, without signatures; otherwise nil
	completion []byte    // verified; see WithCompletion
}

// documentText is a document as it is written.
type documentText struct {
	Version    int             `json:"version"`
	Change     json.RawMessage `json:"change"`     // changeText
	Next       string          `json:"next"`       // cluster.toml
	Signatures json.RawMessage `json:"signatures"` // []SignatureText

	Original *originalText `json:"original,omitempty"`

	SubmissionKey string `json:"submission_key,omitempty"` // or annotations; a Document has neither
}

type changeText struct {
	Cluster   string        `json:"cluster"`
	Epoch     uint32        `json:"epoch"`
	Before    string        `json:"before"`
	Until     time.Time     `json:"until"`
	Absent    []int         `json:"absent,omitempty"`
	Operators operatorsText `json:"operators"`

	Survivors *survivorsText `json:"survivors,omitempty"`
	Renewal   *renewalText   `json:"renewal,omitempty"`
	Reset     *resetText     `json:"reset,omitempty"`
	Series    string         `json:"series,omitempty"`
}

// NewDocument makes the document of a change, which nobody has signed yet.
func NewDocument(c Change) (*Document, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	if c.Survivors != nil {
		c.Next.Survivors = c.Survivors.Digest
	}
	if c.Renewal == nil && c.Reset == nil {
		c.Next.RotatedFrom = [32]byte{}
	}
	c.Next.BegunBy = BegunBy(c)
	d := Document{Change: c, next: string(c.Next.EncodeSigned())}
	return ParseDocument(d.Encode()) // so that whatever is made can be read
}

// check finds what can be wrong with a change whatever the cluster, but for the next configuration.
func (c *Change) check() error {
	if !time.Unix(0, c.Until.UnixNano()).Equal(c.Until) || c.Until.Unix() < 0 {
		return fault("until", "write a time from 1970 to 2262", "%.40s is not a valid time", c.Until)
	}
	if len(c.Absent) > group.MaxReplicas {
		return fault("absent", "list every replica once", "%d replicas are listed", len(c.Absent))
	}
	if err := c.Survivors.check(c); err != nil {
		return err
	}
	if c.Renewal != nil && (c.Survivors != nil || len(c.Absent) > 0) {
		return fault("renewal", "leave out survivors and absent", "a key rotation cannot be combined with other changes")
	}
	if c.Reset != nil && (c.Renewal != nil || c.Survivors != nil || len(c.Absent) > 0 || !c.Operators.none()) {
		return fault("reset", "leave out everything else", "a reset cannot be combined with other changes")
	}
	if (c.Renewal != nil || c.Reset != nil) && c.Operators.none() {
		return nil // the cluster has none, or those that it had
	}
	return within("operators", c.Operators.Validate())
}

// Encode writes the document as JSON, indented.
func (d *Document) Encode() []byte { return encode(d.text()) }

func (d *Document) text() documentText {
	c := &d.Change
	form := 1
	switch {
	case c.Series != [32]byte{}:
		form = version
	case d.Restored() != nil:
		form = 3
	case c.Survivors != nil || c.Renewal != nil || c.Reset != nil:
		form = 2
	}
	return documentText{
		Version: form, Next: d.next, Signatures: encode(d.signatures.Text()),
		Change: encode(changeText{
			Cluster: hex.EncodeToString(c.Cluster[:]), Epoch: c.Epoch, Before: hex.EncodeToString(c.Before[:]),
			Until: c.Until.UTC(), Absent: c.Absent, Operators: c.Operators.text(), Survivors: c.Survivors.text(),
			Renewal: c.Renewal.text(), Reset: c.Reset.text(), Series: c.seriesText(),
		}),
		Original: d.originalText(),
	}
}

// Size is about how many bytes Encode returns.
func (d *Document) Size() int {
	if d.original != nil {
		return len(d.next) + len(d.original.next)
	}
	return len(d.next)
}

// encode is the JSON of values that all have one, for people.
func encode(v any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(v); err != nil {
		panic(err)
	}
	return b.Bytes()
}

// ParseDocument reads a document, from anybody. Whether it is right for a cluster, Check says.
func ParseDocument(text []byte) (*Document, error) { return parse(text, nil) }

// ParseSigned is ParseDocument for what strangers send. It reads the next configuration, which takes long if
// that is large, only after it has found the signatures of these operators.
func ParseSigned(text []byte, operators Operators) (*Document, error) { return parse(text, &operators) }

// CheckFormat checks that text is a well-formed document, without parsing its next configuration.
func CheckFormat(text []byte) error {
	_, err := parseOutside(text)
	return err
}

// parse reads a document; operators are nil if it need not be signed.
func parse(text []byte, operators *Operators) (*Document, error) {
	d, err := parseOutside(text)
	if err == nil && operators != nil {
		err = d.CheckSigned(*operators)
	}
	if err == nil {
		err = d.parseNext()
	}
	if err != nil {
		return nil, err
	}
	return d, nil
}

// parseOutside reads a document without the next configuration, which is dear to read.
func parseOutside(text []byte) (*Document, error) {
	if len(text) > MaxDocument {
		return nil, fault("", "pass the file that prime change wrote", "it is too large for a reconfiguration document")
	}
	var t documentText
	err := textfile.JSON(textfile.Text(text), &t)
	switch {
	case t.Version > version:
		return nil, fault("version", "use a newer version of Prime", "it is %d, but this binary supports versions up to %d",
			t.Version, version)
	case err != nil:
		return nil, notADocument(err)
	case t.Version < 1:
		return nil, notADocument(errors.New("it has no version"))
	case len(t.Change) > maxRest || len(t.Signatures) > maxRest:
		return nil, notADocument(fmt.Errorf("it has more than %d KiB apart from the next configuration", 2*maxRest>>10))
	}
	d := &Document{next: t.Next}
	if err := d.parseChange(t.Change); err != nil {
		return nil, err
	}
	if err := d.parseOriginal(t.Original); err != nil {
		return nil, err
	}
	if err := d.parseSignatures(t.Signatures); err != nil {
		return nil, err
	}
	return d, nil
}

func notADocument(err error) error {
	if f, ok := errors.AsType[*textfile.Fault](err); ok {
		return fault("", f.Remedy, "line %d: %s", f.Line, f.What)
	}
	return fault("", "pass the file that prime change wrote", "it is not a reconfiguration document: %s",
		short(err.Error()))
}

func (d *Document) parseChange(text []byte) error {
	var t changeText
	if err := textfile.JSON(text, &t); err != nil {
		return notADocument(fmt.Errorf("change: %w", err))
	}
	operators, err := t.Operators.readOptional()
	if err != nil {
		return within("operators", err)
	}
	cluster, err := unhex("cluster", t.Cluster, 32)
	if err != nil {
		return err
	}
	before, err := unhex("before", t.Before, 32)
	if err != nil {
		return err
	}
	survivors, err := t.Survivors.read()
	if err != nil {
		return err
	}
	renewal, err := t.Renewal.read()
	if err != nil {
		return err
	}
	reset, err := t.Reset.read()
	if err != nil {
		return err
	}
	d.Change = Change{Cluster: [32]byte(cluster), Epoch: t.Epoch, Before: [32]byte(before), Until: t.Until.UTC(),
		Absent: t.Absent, Operators: operators, Survivors: survivors, Renewal: renewal, Reset: reset}
	if err := d.Change.parseSeries(t.Series); err != nil {
		return err
	}
	return d.Change.check()
}

func (d *Document) parseSignatures(text []byte) (err error) {
	var all []SignatureText
	if err := textfile.JSON(text, &all); err != nil {
		return notADocument(fmt.Errorf("signatures: %w", err))
	}
	d.signatures, err = ReadSignatures("signatures", all)
	return err
}

// parseNext reads the next configuration.
func (d *Document) parseNext() error {
	c := &d.Change
	next, err := config.ParseSigned("next "+config.ClusterFile, []byte(d.next))
	switch {
	case err != nil:
		return err
	case next.ID != c.Cluster:
		return fault("next.id", "leave the id as it is", "the cluster %x would become %x", c.Cluster[:8], next.ID[:8])
	case next.Epoch != c.Epoch:
		return fault("next.epoch", fmt.Sprintf("write %d", c.Epoch), "it is %d, but the change begins epoch %d",
			next.Epoch, c.Epoch)
	}
	c.Next = next
	if err := d.checkOriginal(); err != nil {
		return err
	}
	return d.checkBegunBy()
}

// within says in which part of a document faults are.
func within(part string, err error) error {
	for _, p := range config.Problems(err) {
		p.Field = part + "." + p.Field
	}
	return err
}

// statement is what operators sign. Whoever reads the same values has the same statement, however they are
// written.
func (d *Document) statement() []byte {
	c := &d.Change
	next := sha256.Sum256([]byte(d.next))
	b := append([]byte(domainChange), c.Cluster[:]...)
	b = binary.LittleEndian.AppendUint32(b, c.Epoch)
	b = append(b, c.Before[:]...)
	b = append(b, next[:]...)
	u64 := func(n int64) { b = binary.LittleEndian.AppendUint64(b, uint64(n)) }
	u64(c.Until.UnixNano())
	u64(int64(len(c.Absent)))
	for _, id := range c.Absent {
		u64(int64(id))
	}
	u64(int64(c.Operators.Quorum))
	u64(int64(len(c.Operators.Keys)))
	for _, key := range c.Operators.Keys {
		b = append(b, key...)
	}
	return c.Reset.statement(c.Renewal.statement(c.Survivors.statement(d.seriesStatement(b))))
}

// Digest names the change. Signatures make no difference to it.
func (d *Document) Digest() [32]byte { return sha256.Sum256(d.statement()) }

// Sign adds an operator's signature, unless it is there.
func (d *Document) Sign(key ed25519.PrivateKey) { d.signatures.Sign(key, d.signed().statement()) }
