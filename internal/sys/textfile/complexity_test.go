package textfile

import (
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
)

// tricky are TOML values that a scan without knowledge of strings misreads.
var tricky = []string{`"#"`, `"]"`, `'\'`, `"\""`, `"\\"`, `""`, `''`, `"""a""""`, `'''a'''''`, `"""\""""`, `""""""`,
	"\"\"\"\n#\"\n\"\"\"", "# \"\n1", `"'"`, `{"]}" = 1}`}

func TestTooComplex(t *testing.T) {
	t.Parallel()
	nested := func(n int) string { return strings.Repeat("[", n) + strings.Repeat("]", n) }
	for _, value := range tricky {
		allowed := "x = [" + value + ", " + nested(maxNesting-1) + "]"
		if err := toml.Unmarshal([]byte(allowed), new(any)); err != nil || TooComplex([]byte(allowed)) != 0 {
			t.Errorf("%s: refused; the parser's error is %v", allowed, err)
		}
		if TooComplex([]byte("x = ["+value+", "+nested(maxNesting)+"]")) == 0 {
			t.Errorf("nesting after %s is not noticed", value)
		}
	}
	long, keys := strings.Repeat("a", 1<<16), strings.Repeat("k = 1,", 1024)
	key := `"` + strings.Repeat("0", 64) + `",`
	for text, want := range map[string]int{
		"clients = [" + strings.Repeat(key, 4<<20/len(key)) + "]":             0,
		"x = '" + long + strings.Repeat(".[", 1024) + "'\ny = {" + keys + "}": 0,

		"\nx = [" + strings.Repeat("1,", 1<<17) + "]": 2,
		"[[" + long + "]]\nx = {" + keys + "}":        2,
		"'" + long + "' = [{y = 1}, {" + keys + "}]":  1,
		strings.Repeat("a.", 2048) + "a = 1":          1,
		"[" + strings.Repeat("a.", 2048) + "a]":       1,
	} {
		if got := TooComplex([]byte(text)); got != want {
			t.Errorf("%.40q: line %d, want %d", text, got, want)
		}
	}
}

// FuzzTooComplex: the scan and the parser agree on where strings and comments end, so no prefix hides deep nesting.
func FuzzTooComplex(f *testing.F) {
	for _, value := range tricky {
		f.Add("x = ["+value+",", "]")
	}
	f.Fuzz(func(t *testing.T, before, after string) {
		text := []byte(before + strings.Repeat("[", 2*maxNesting) + strings.Repeat("]", 2*maxNesting) + after)
		var tree any
		if TooComplex(text) == 0 && toml.Unmarshal(text, &tree) == nil && listDepth(tree) > maxNesting {
			t.Errorf("lists nest %d deep", listDepth(tree))
		}
	})
}

func listDepth(v any) (depth int) {
	switch v := v.(type) {
	case map[string]any:
		for _, member := range v {
			depth = max(depth, listDepth(member))
		}
	case []any:
		for _, element := range v {
			depth = max(depth, 1+listDepth(element))
		}
	}
	return depth
}
