package reconfig

import (
	"errors"
	"slices"
)

// The next configuration has no digest of a forced reconfiguration or a restore (see NamedByNext), so the signatures
// serve as the checksum of such a stored document.

// encodeStored is Encode without the invalid signatures that a faulty peer may have added to such a document.
func (d *Document) encodeStored() []byte {
	stored := *d
	if d.Change.Survivors != nil {
		statement := d.statement()
		stored.signatures = slices.DeleteFunc(slices.Clone(d.signatures), func(s signature) bool {
			return !Signatures{s}.Fit(statement)
		})
	}
	return stored.Encode()
}

// parseStored reads the result of encodeStored.
func parseStored(text []byte) (*Document, error) {
	d, err := ParseDocument(text)
	if err == nil && d.Change.Survivors != nil && !d.signatures.Fit(d.statement()) {
		return nil, errors.New("the file is damaged: its signatures do not match; restore it from a backup")
	}
	return d, err
}
