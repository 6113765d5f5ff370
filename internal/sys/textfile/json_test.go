package textfile_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sys/textfile"
)

type (
	header struct {
		Version int `json:"version"`
	}
	entry struct {
		Keys []string `json:"keys,omitempty"`
		Next *entry   `json:"next"`
	}
	signedFile struct {
		header
		Result  []byte          `json:"result"`
		Until   time.Time       `json:"until"`
		Entries []entry         `json:"entries"`
		Later   json.RawMessage `json:"later"`
		Few     []int           `json:"few" max:"2"`
		Hidden  int             `json:"-"`
	}
)

func TestJSON(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`{}`: "",
		` { "result" : "YQ==", "version":1, "until":"2026-01-02T03:04:05Z" }` + "\r\n": "",
		`{"\u0072esult":"YQ==","entries":[{"keys":["a"],"next":null},{"next":{}}]}`:    "",
		`{"entries":null,"later":{"Any":[1e999]}}`:                                     "",

		`{"result":"","result":""}`:                `duplicate field "result"`,
		`{"result":"","\u0072esult":""}`:           `duplicate field "result"`,
		`{"entries":null,"entries":[]}`:            `duplicate field "entries"`,
		`{"entries":[{},{"keys":[],"keys":[]}]}`:   `duplicate field "entries[2].keys"`,
		`{"RESULT":""}`:                            `unknown field "RESULT": it must be spelled "result"`,
		`{"Version":1}`:                            `unknown field "Version": it must be spelled "version"`,
		`{"reſult":""}`:                            `unknown field "re\u017fult": it must be spelled "result"`,
		`{"entries":[{"next":{"\u212aeys":[]}}]}`:  `unknown field "entries[1].next.\u212aeys": it must be spelled "keys"`,
		`{"Hidden":1}`:                             `unknown field "Hidden"`,
		`{"\u001b[2J":1}`:                          `unknown field "\x1b[2J"`,
		`{"` + strings.Repeat("x", 1000) + `":1}`:  `unknown field "` + strings.Repeat("x", 40) + `"`,
		`{"version":"1"}`:                          "version",
		`{"result":[111,107]}`:                     `field "result" must be a string`,
		`{"result":null}`:                          `field "result" must not be null`,
		`{"version":null}`:                         `field "version" must not be null`,
		`{"until":null}`:                           `field "until" must not be null`,
		`{"entries":[null]}`:                       `field "entries[1]" must not be null`,
		`{"entries":[{"keys":[null]}]}`:            `field "entries[1].keys[1]" must not be null`,
		`{"few":[1,2]}`:                            "",
		`{"few":[1,2,3]}`:                          `field "few" has more than 2 elements`,
		`{"entries":{}}`:                           `field "entries" must be a list`,
		`{"entries":[[]]}`:                         `field "entries[1]" must be an object`,
		`null`:                                     "must not be null",
		`{}{}`:                                     "after top-level value",
		`{"later":` + strings.Repeat("[", 100_000): "exceeded max depth",
	} {
		err := textfile.JSON([]byte(text), &signedFile{})
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got error %v, want %q", text, err, want)
		}
	}
}

// TestJSONFillsTheVersion: a caller can tell a newer format from a damaged file.
func TestJSONFillsTheVersion(t *testing.T) {
	t.Parallel()
	var f signedFile
	if err := textfile.JSON([]byte(`{"new":1,"version":2}`), &f); err == nil || f.Version != 2 {
		t.Errorf("version %d, error %v", f.Version, err)
	}
}

// lenient decodes itself, so its keys cannot be checked.
type lenient struct{}

func (*lenient) UnmarshalJSON([]byte) error { return nil }

// TestJSONRefusesMaps: a type whose keys cannot be checked is an error, and is not decoded leniently.
func TestJSONRefusesMaps(t *testing.T) {
	t.Parallel()
	for _, v := range []any{new(map[string]int), new(any), new(lenient)} {
		if textfile.JSON([]byte(`{"a":1,"a":2}`), v) == nil {
			t.Errorf("a %T is decoded", v)
		}
	}
}

// TestListsAreBounded: lists are accepted up to the limit, and none of a longer one's elements is stored.
func TestListsAreBounded(t *testing.T) {
	t.Parallel()
	list := func(n int) []byte { return []byte(`["\",[{"` + strings.Repeat(`,"\\"`, n-1) + `]`) }
	var got []string
	if err := textfile.JSON(list(1024), &got); err != nil || len(got) != 1024 {
		t.Errorf("%d elements, error %v", len(got), err)
	}
	if textfile.JSON(list(1025), &got) == nil {
		t.Error("1,025 elements are accepted")
	}
	if err := textfile.LenientJSON(list(8191), &got); err != nil || len(got) != 8191 {
		t.Errorf("%d elements, error %v", len(got), err)
	}
	for _, decode := range []func([]byte, any) error{textfile.JSON, textfile.LenientJSON} {
		got = nil
		if err := decode(list(8192), &got); err == nil || got != nil {
			t.Errorf("%d elements, error %v", len(got), err)
		}
	}
}
