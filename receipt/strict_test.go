package receipt_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
	"github.com/primebft/prime/receipt"
)

// TestAmbiguousReceipts: a field in another case, a duplicate or an unknown field makes a receipt invalid, also inside
// its changes, and the error names it.
//
//make:test-slow
func TestAmbiguousReceipts(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	text := must(os.ReadFile(filepath.Join("testdata", "version1", "receipt.json")))
	seen := map[string]bool{}
	for field, altered := range textfiletest.Ambiguous(text) {
		seen[field] = true
		_, err := receipt.Read(bytes.NewReader(altered))
		if !errors.Is(err, receipt.ErrFormat) || !strings.Contains(err.Error(), field+`"`) {
			t.Errorf("field %s: got error %v", field, err)
		}
	}
	if !seen["RESULT"] || !seen["path"] || !seen["QUORUM"] {
		t.Errorf("only these fields were altered: %v", seen)
	}
	change := must(must(receipt.Read(bytes.NewReader(text))).Changes[0].MarshalJSON())
	for field, altered := range textfiletest.Ambiguous(change) {
		if err := json.Unmarshal(altered, new(receipt.Change)); err == nil {
			t.Errorf("field %s: a change by itself is accepted", field)
		}
	}
}

// TestReformattedReceipts: a receipt of release 3 stays valid after editors and JSON tools have saved it.
func TestReformattedReceipts(t *testing.T) {
	t.Parallel()
	dir := filepath.Join("testdata", "version1")
	text := must(os.ReadFile(filepath.Join(dir, "receipt.json")))
	textfiletest.Saved(t, "receipt", string(text), func(data []byte) (*receipt.Receipt, error) {
		return receipt.Read(bytes.NewReader(data))
	})
	var values any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	must(0, d.Decode(&values))
	for name, form := range map[string][]byte{
		"sorted and compact": must(json.Marshal(values)),
		"BOM and CRLF":       append([]byte("\ufeff"), bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n"))...),
		"UTF-16":             must(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(text)),
	} {
		r, err := receipt.Read(bytes.NewReader(form))
		if err == nil {
			_, err = r.Verify(must(receipt.LoadTrust(dir)))
		}
		if err != nil || string(r.Result) != "close breaker 7" {
			t.Errorf("%s: %v", name, err)
		}
	}
}
