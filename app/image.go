package app

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"reflect"
	"regexp"

	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	// maxPacked is the largest compressed snapshot that an empty database may have.
	maxPacked = vfs.MaxFile - 1<<20
	// maxHead is the largest snapshot that is compared by its structure.
	maxHead = 64 << 10
	// A snapshot may write a header of this size before it finds that the database has no tables. A panic allows more,
	// because it is no I/O error.
	maxHeader, maxHeaderBeforePanic = 8, 64
)

var (
	errTooLarge  = fmt.Errorf("it has more than %d MiB after compression", maxPacked>>20)
	errUnflushed = errors.New("WriteTo counted bytes, but wrote none")
)

// Databases share no error value for a table that does not exist, so its text decides. Any other failure, such as a lock
// or an older schema, may hide content.
var (
	absent = regexp.MustCompile(`(?i)no such|(not|n't) exist|not ?found|missing|invalid object|\bnil\b|` +
		`\b(no|unknown|undefined) (table|bucket|rows|data|state|schema)|(length|capacity) 0\b|` +
		`(un|not (yet )?(been )?)(initiali[sz]ed|created|cleared)`)
	unrelated = regexp.MustCompile(`(?i)column|such (host|device)`)
)

// panicked is a panic as an error. It does not show its text, which may quote the content.
type panicked string

// Error implements error.
func (panicked) Error() string { return "it panicked" }

// image is a compressed copy of a database's snapshot.
type image struct {
	packed bytes.Buffer
	packer *gzip.Writer
	hash   hash.Hash
	head   []byte // the first maxHead bytes
	size   int64
}

func newImage() *image {
	m := &image{hash: sha256.New()}
	m.packer, _ = gzip.NewWriterLevel(&m.packed, gzip.BestSpeed) // the level is valid
	return m
}

// Write implements io.Writer.
func (m *image) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0 && m.packed.Len() <= maxPacked; {
		part := rest[:min(len(rest), maxHead)]
		m.head = append(m.head, part[:min(len(part), maxHead-len(m.head))]...)
		m.hash.Write(part)
		_, _ = m.packer.Write(part) // to memory
		m.size, rest = m.size+int64(len(part)), rest[len(part):]
	}
	if m.packed.Len() > maxPacked {
		return 0, errTooLarge
	}
	return len(b), nil
}

func (m *image) name() string { return fmt.Sprintf("%x", m.hash.Sum(nil)[:16]) }

// imageOf copies the snapshot of a database. After an error, the image has the bytes that were written.
func imageOf(db Database) (m *image, err error) {
	for range 3 { // an error may be transient
		m = newImage()
		err = recovered(func() error { return m.capture(db) })
		if m.packed.Len() > maxPacked {
			err = errTooLarge
		}
		_ = m.packer.Close()
		if err == nil || err == errTooLarge {
			break
		}
	}
	return m, err
}

func (m *image) capture(db Database) error {
	taken, err := db.Snapshot()
	if err != nil || taken == nil {
		return err
	}
	defer taken.Release()
	n, err := taken.WriteTo(m)
	if n > 0 && m.size == 0 {
		return cmp.Or(err, errUnflushed)
	}
	return err
}

func recovered(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = panicked(fmt.Sprint(p))
		}
	}()
	return f()
}

func unpack(packed []byte) (*image, error) {
	from, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	m := newImage()
	_, err = io.Copy(m, from)
	m.packed = *bytes.NewBuffer(packed)
	return m, err
}

// restore loads the image into a cleared database, and verifies the result.
func (m *image) restore(db Database) error {
	from, err := gzip.NewReader(bytes.NewReader(m.packed.Bytes()))
	if err == nil {
		err = recovered(func() error { return db.Restore(from) })
	}
	if err != nil {
		return fmt.Errorf("Restore: %w", err)
	}
	if restored, err := imageOf(db); err != nil || restored.name() != m.name() {
		return cmp.Or(err, errors.New("its snapshot after Restore differs"))
	}
	return nil
}

// lacksState reports whether a snapshot has failed like that of a database whose tables Clear has yet to create.
func (m *image) lacksState(failure error) bool {
	text, header := failure.Error(), int64(maxHeader)
	if p, ok := failure.(panicked); ok {
		text, header = string(p), maxHeaderBeforePanic
	}
	return m.size <= header && absent.MatchString(text) && !unrelated.MatchString(text) &&
		!errors.Is(failure, ErrNoSnapshot)
}

// partOf reports whether the other image has all the content of this one. Before its first Clear, a database may write
// only a header, zeros, or JSON with null for a missing table.
func (m *image) partOf(other *image) bool {
	if m.size > maxHead || m.name() == other.name() {
		return m.name() == other.name()
	}
	var part, whole any
	if json.Unmarshal(m.head, &part) == nil && json.Unmarshal(other.head, &whole) == nil {
		return valueWithin(part, whole)
	}
	return string(bytes.TrimSpace(m.head)) == "0" || bytes.HasPrefix(other.head, bytes.TrimRight(m.head, "\x00"))
}

// valueWithin is partOf for JSON values.
func valueWithin(part, whole any) bool {
	fields, ok := part.(map[string]any)
	if !ok {
		return isZero(part) || reflect.DeepEqual(part, whole)
	}
	others, _ := whole.(map[string]any)
	for key, value := range fields {
		if other, ok := others[key]; !ok || !valueWithin(value, other) {
			return false
		}
	}
	return true
}

func isZero(value any) bool {
	list, ok := value.([]any)
	return value == nil || reflect.ValueOf(value).IsZero() || ok && len(list) == 0
}
