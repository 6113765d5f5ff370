package textfile

import (
	"fmt"
	"slices"
	"strings"
)

// Respelled returns the first key of a TOML file that differs from an earlier one only in case, and that earlier one;
// empty strings if there is none. The TOML decoder ignores case, and takes either value at random.
func Respelled[K interface {
	~[]string
	fmt.Stringer
}](keys []K) (key, earlier string) {
	spelled := map[string]K{}
	for _, k := range keys {
		folded := strings.ToLower(strings.ToUpper(strings.Join(k, "."))) // also the long s and the Kelvin sign
		if first, ok := spelled[folded]; ok && !slices.Equal(first, k) {
			return k.String(), first.String()
		}
		spelled[folded] = k
	}
	return "", ""
}
