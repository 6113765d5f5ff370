package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
)

// TestAmbiguousDescriptions: a field in another case, a duplicate or an unknown field makes a backup invalid, also
// inside a change that verification does not need.
func TestAmbiguousDescriptions(t *testing.T) {
	t.Parallel()
	dir, c, from := t.TempDir(), cluster("r"), checkpoint(t, "state")
	change := must(reconfig.NewDocument(reconfig.Change{Cluster: c.ID, Epoch: c.Epoch, Next: c, Until: then,
		Operators: anna}))
	change.Sign(key("anna", 0))
	d := prove(c, targetOf(from), said(c, "r", from, 1, 2))
	d.Changes = []json.RawMessage{change.Encode()}
	whole := encoded(t, d, from)
	text := must(json.Marshal(d))
	blocks := whole[len(frame(text)):]
	if _, err := checked(t, dir, append(frame(text), blocks...)); err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for field, altered := range textfiletest.Ambiguous(text) {
		seen[field] = true
		_, err := checked(t, dir, append(frame(altered), blocks...))
		if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), field+`"`) {
			t.Errorf("field %s: got error %v", field, err)
		}
	}
	if !seen["MANIFEST"] || !seen["session_window"] || !seen["OPERATOR"] {
		t.Errorf("only these fields were altered: %v", seen)
	}
}

// TestLongListsInDescriptions: a description is refused with memory proportional to its size.
func TestLongListsInDescriptions(t *testing.T) {
	const size = 1 << 20
	for _, list := range []string{"signatures", "changes"} {
		file := frame([]byte(`{"` + list + `":[` + strings.Repeat("{},", size/3) + `{}]}`))
		var err error
		got := textfiletest.Allocated(func() { _, _, err = readDescription(bytes.NewReader(file), int64(len(file))) })
		if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), "has more than") || got > 24*size {
			t.Errorf("%s: %d MiB allocated for 1 MiB; error %v", list, got>>20, err)
		}
	}
}
