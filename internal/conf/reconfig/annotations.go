package reconfig

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/primebft/prime/internal/sys/textfile"
)

// A document that a verifier stores can carry annotations: public comment lines with the proof that its epoch began.
// They take the place of the submission key, because release 6 ignores that field and refuses every new one.

// EncodeAnnotated is Encode with annotations. annotate returns lines that begin with "#", and have at most limit bytes.
func (d *Document) EncodeAnnotated(annotate func(limit int) string) []byte {
	t := d.text()
	t.SubmissionKey = annotate(MaxDocument - maxRest - len(encode(t))) // maxRest covers escapes and indentation
	return encode(t)
}

func (t *documentText) annotated() bool { return strings.HasPrefix(t.SubmissionKey, "#") }

// Annotations returns those of an encoded document that ParseDocument accepts.
func Annotations(text []byte) string {
	var t documentText
	if err := textfile.LenientJSON(textfile.Text(text), &t); err != nil || !t.annotated() {
		return ""
	}
	return t.SubmissionKey
}

// Annotations returns those in the file of a change, which a program may have written. Replicas write none.
func (c *Chain) Annotations(d *Document) (string, error) {
	text, _, err := readDocument(filepath.Join(c.dir, begunFile(d.Change.Epoch)))
	if errors.Is(err, fs.ErrNotExist) { // a running replica has just pruned it
		return "", nil
	}
	return Annotations(text), err
}
