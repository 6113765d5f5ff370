package tomlfile

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
)

type inner struct {
	Least Duration `toml:"least_weight"`
	Nodes []int    `toml:"nodes"`
}

type outer struct {
	Name string  `toml:"name"`
	Link []inner `toml:"link"`
	rates
}

type rates struct {
	Rate int `toml:"rate_bits"`
}

// TestDecode: files as people save them are read, and every fault has its line and a remedy.
func TestDecode(t *testing.T) {
	t.Parallel()
	var o outer
	text := "\ufeffname = \"a\"\r\nrate_bits = 5\r\n[[link]]\r\nleast_weight = \"5ms\""
	f, err := Decode("x.toml", "the manual", []byte(text), &o)
	if err = errors.Join(err, f.Place(nil)); err != nil || o.Name != "a" || o.Rate != 5 ||
		o.Link[0].Least.Value() != 5*time.Millisecond {
		t.Errorf("%+v, %v", o, err)
	}
	for text, want := range map[string]string{
		"name = 1":                         "x.toml:1: name: incompatible types",
		"[[link]]\nleast_weight = 3":       `x.toml:2: link.least_weight: "3" is not a duration`,
		"name = \"a\"\n[[link]\n":          "x.toml:3: expected end of table array",
		"[[link]]\n[[link]]\nleast = \"\"": "x.toml:3: link.least: there is no such setting",
		"rate_bit = 3":                     "x.toml:1: rate_bit: there is no such setting; did you mean rate",
		"\n\nwhatever = 3":                 "x.toml:3: whatever: there is no such setting; the manual",
		"x = " + strings.Repeat("[", 1e6):  "x.toml: it has too many tables; is it the right file?",
		strings.Repeat("#", maxFile+1):     "x.toml: it is larger than 1 MiB; is it the right file?",
	} {
		f, err := Decode("x.toml", "the manual", []byte(text), &outer{})
		if err == nil {
			err = f.Place(nil)
		}
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%.60q: %v, want %s", text, err, want)
		}
	}
	f, _ = Decode("x.toml", "the manual", []byte("[[link]]\n[[link]]\nnodes = [1]\n"), &outer{})
	p := &config.Problem{Field: "link[2].nodes[1]", What: "it is wrong"}
	if err := f.Place(p); err.Error() != "x.toml:3: link[2].nodes[1]: it is wrong" {
		t.Error(err)
	}
}
