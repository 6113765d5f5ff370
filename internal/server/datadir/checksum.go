package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/primebft/prime/internal/sys/vfs"
)

// A state file is a JSON object whose first member is a checksum of the others. Releases 1 to 4 ignore that member,
// and omit it when they rewrite the file. A file without it is therefore valid.

const (
	checksumMember = "crc32c"
	maxStateFile   = 1 << 20 // a longer file is damaged
)

var (
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
	errChecksum = errors.New("its checksum does not match")
)

// oversized replaces the content of a state file that exceeds maxStateFile, so that it is repaired like other damage.
const oversized = "oversized"

// readState returns the content and the birth time of a state file.
func readState(path string) (text []byte, born int64, err error) {
	f, err := vfs.Open(path)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	if born, err = vfs.Born(f); err != nil {
		return nil, 0, err
	}
	text, err = vfs.ReadAll(f, maxStateFile)
	if vfs.IsTooLarge(err) {
		return []byte(oversized), born, nil
	}
	return text, born, err
}

// checksums returns the stored checksum (nil if there is none) and the computed one, both as JSON strings. The latter
// covers the other members, sorted by name and without white space.
func checksums(text []byte) (stored, computed []byte, err error) {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(text, &members); err != nil {
		return nil, nil, err
	}
	stored = members[checksumMember]
	if delete(members, checksumMember); len(members) == 0 {
		return nil, nil, errors.New("it has no content")
	}
	canonical, err := json.Marshal(members)
	return stored, fmt.Appendf(nil, `"%08x"`, crc32.Checksum(canonical, castagnoli)), err
}

func lacksChecksum(text []byte) bool {
	stored, _, err := checksums(text)
	return err == nil && stored == nil
}

// writtenWith reports whether the checksum of a file shows that a member had the given value when it was written.
func writtenWith(text []byte, member string, value int) bool {
	var members map[string]json.RawMessage
	if json.Unmarshal(text, &members) != nil || members == nil {
		return false
	}
	members[member] = fmt.Append(nil, value)
	repaired, _ := json.Marshal(members) // each member is valid JSON
	stored, computed, err := checksums(repaired)
	return err == nil && bytes.Equal(stored, computed)
}

// addChecksum inserts the checksum into an object that has none.
func addChecksum(text []byte) ([]byte, error) {
	_, sum, err := checksums(text)
	_, members, _ := bytes.Cut(text, []byte("{"))
	return fmt.Appendf(nil, "{%q:%s,%s\n", checksumMember, sum, bytes.TrimRight(members, "\n")), err
}

// decode verifies a state file and stores its members in v. An error means that the file is damaged.
func (d *Dir) decode(name string, v any) (exists bool, err error) {
	text, exists := d.text(name)
	if !exists {
		return false, nil
	}
	if string(text) == oversized {
		return true, &vfs.TooLargeError{Limit: maxStateFile}
	}
	if err := json.Unmarshal(text, v); err != nil {
		return true, err
	}
	stored, computed, err := checksums(text)
	if stored != nil && !bytes.Equal(stored, computed) {
		return true, errChecksum
	}
	return true, err
}

// encode replaces a state file.
func (d *Dir) encode(name string, v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return d.Write(name, text)
}

// damaged returns the error for a damaged state file, with the remedy from the table.
func (d *Dir) damaged(name string, err error) error {
	f, _ := Lookup(name)
	if f.Remedy == newKey {
		f.Remedy = "restore the file, or run prime recover, as a durable replica with peers does by itself when it starts"
	}
	return fmt.Errorf("cannot read %s, which records %s: %w; %s", d.join(name), f.Content, err, f.Remedy)
}
