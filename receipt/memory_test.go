package receipt_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
	"github.com/primebft/prime/receipt"
)

// TestLongListsAreNotDecoded: an invalid receipt is refused with memory proportional to its size, whatever its shape.
//
//make:test-slow
func TestLongListsAreNotDecoded(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const size = 1 << 20
	fill := func(item string) string { return strings.Repeat(item, size/len(item)) }
	configuration := func(toml string) string { return `"configuration":` + string(must(json.Marshal(toml))) }
	var keys strings.Builder
	for i := range 200 {
		fmt.Fprintf(&keys, "k%d = 1\n", i)
	}
	for name, fields := range map[string]string{
		"signatures":          `"signatures":[` + fill("{},") + `{}]`,
		"in another case":     `"SIGNATURES":[` + fill("{},") + `{}]`,
		"after a wrong field": `"x":1,"signatures":[` + fill("{},") + `{}]`,
		"path":                `"signatures":[{"path":[` + fill("0,") + `0]}]`,
		"changes":             `"changes":[` + fill("0,") + `0]`,
		"TOML list":           configuration("x = [" + fill("1,") + "]"),
		"TOML tables":         configuration("x = [" + fill("{},") + "]"),
		"TOML nesting":        configuration(`x = ["#", ` + fill("[")),
		"TOML table name":     configuration("[" + fill("a") + "]\n" + keys.String()),
		"TOML in a string":    configuration("x = '''\n[" + fill("a") + "]\n" + keys.String() + "'''"),
	} {
		text := `{"format":"prime-receipt","version":1,` + fields + `}`
		var err error
		got := textfiletest.Allocated(func() { _, err = receipt.Read(strings.NewReader(text)) })
		if !errors.Is(err, receipt.ErrFormat) || got > 56*size { // half of that is needed with the race detector
			t.Errorf("%s: %d MiB allocated for 1 MiB; error %v", name, got>>20, err)
		}
	}
}
