package tomlfile_test

import (
	"strings"
	"testing"

	"github.com/primebft/prime/internal/conf/tomlfile"
)

// TestTwoSpellingsOfAKey: a signed topology must not show one address and mean another. One unusual spelling, which
// earlier releases accepted, is not ambiguous.
func TestTwoSpellingsOfAKey(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"[[node]]\naddress = 'a'\n[[node]]\naddress = 'b'\n": "",
		"[[node]]\nAddress = 'a'\n":                          "",
		"[[node]]\naddress = 'a'\nADDRESS = 'b'\n":           "node.ADDRESS: it is another spelling of node.address",
		"[[node]]\naddress = 'a'\n'addreſs' = 'b'\n":         "it is another spelling of node.address",
		"node = [{address = 'a', Address = 'b'}]\n":          "it is another spelling of node.address",
		"[[node]]\naddress = 'a'\n[[NODE]]\naddress = 'b'\n": "NODE: it is another spelling of node",
	} {
		var into struct {
			Node []struct {
				Address string `toml:"address"`
			} `toml:"node"`
		}
		_, err := tomlfile.Decode("topology.toml", "docs/operate/overlay.md", []byte(text), &into)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got error %v, want %q", text, err, want)
		}
	}
}
