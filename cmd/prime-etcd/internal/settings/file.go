package settings

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	goyaml "go.yaml.in/yaml/v2"
	"sigs.k8s.io/yaml"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

// sections are the nested parts of a configuration file, with the prefix that makes a key in them a flag.
var sections = map[string]string{
	"client-transport-security": "", "peer-transport-security": "peer-", "socket-options": "socket-",
}

// renamed are the keys whose flags have other names.
var renamed = map[string]string{
	"allowed-cn": "client-cert-allowed-cn", "allowed-hostname": "client-cert-allowed-hostname",
	"peer-allowed-cn": "peer-cert-allowed-cn", "peer-allowed-hostname": "peer-cert-allowed-hostname",
}

// fileReader collects the settings of a configuration file.
type fileReader struct {
	settings []given
	problems []error
}

// maxFile is the size limit of a configuration file, in bytes.
const maxFile = 1 << 20

// readFile reads a configuration file in etcd's YAML format. Unlike etcd, it refuses unknown keys, because one may be
// a misspelled security setting.
func readFile(path string) ([]given, []error) {
	text, err := fsutil.ReadUpTo(path, maxFile)
	if vfs.IsTooLarge(err) {
		return nil, []error{fmt.Errorf("--config-file %s: %s; check that it is the right file", path,
			fsutil.Reason(err))}
	} else if err != nil {
		return nil, []error{fmt.Errorf("--config-file %s: %s; specify a file that this user can read", path,
			fsutil.Reason(err))}
	}
	var keys map[string]any
	text = textfile.Text(text)
	if bad := textfile.Check(text); bad != nil { // YAML would take a curly quote for a part of the value
		return nil, []error{fmt.Errorf("--config-file %s: %w", path, bad)}
	}
	first, err := yaml.YAMLToJSONStrict(text)
	if err == nil {
		d := json.NewDecoder(bytes.NewReader(first))
		d.UseNumber()
		err = d.Decode(&keys)
	}
	if err != nil {
		return nil, []error{fmt.Errorf("--config-file %s: %s; specify a YAML file with lines such as \"name: front1\"",
			path, strings.Join(strings.Fields(err.Error()), " "))}
	}
	var f fileReader
	f.read(keys, path+": ", "")
	if !isOneDocument(text) {
		f.problems = append(f.problems, fmt.Errorf("--config-file %s: has text after the first YAML document; merge "+
			"the settings into one document, without \"---\" or \"...\" between them", path))
	}
	return f.settings, f.problems
}

// isOneDocument reports whether only comments and empty documents follow the first YAML document.
func isOneDocument(text []byte) bool {
	d := goyaml.NewDecoder(bytes.NewReader(text))
	for first := true; ; first = false {
		var document any
		if err := d.Decode(&document); err != nil || document != nil && !first {
			return err == io.EOF
		}
	}
}

// listProblem returns why a setting cannot take a value that is a list, or "".
func listProblem(s Setting, value any) string {
	items, _ := value.([]any)
	if len(items) > 1 && s.list == noList {
		return "takes one value; remove the others"
	}
	for _, item := range items {
		switch item.(type) {
		case []any, map[string]any:
			return "has a nested item; specify a list of values, and quote those that contain a colon"
		}
	}
	if len(items) > 0 && s.security && flagValue(value, false) == "" {
		return "the list has only empty items; specify a value, or remove the setting"
	}
	return ""
}

func (f *fileReader) read(keys map[string]any, place, flagPrefix string) {
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		inner, isMap := keys[key].(map[string]any)
		if innerPrefix, isSection := sections[key]; isSection && isMap {
			f.read(inner, place+key+".", innerPrefix)
			continue
		}
		s, known := find(cmp.Or(renamed[flagPrefix+key], flagPrefix+key))
		value := flagValue(keys[key], s.duration)
		switch problem := listProblem(s, keys[key]); {
		case known && s.Instead == "" && problem != "":
			f.problems = append(f.problems, fmt.Errorf("%s%s: %s", place, key, problem))
		case value == "":
		case !known || s.Flag == configFile:
			f.problems = append(f.problems, fmt.Errorf("%s%s: unknown setting; see docs/etcd/reference.md#configuration",
				place, key))
		case isMap && s.Instead == "":
			f.problems = append(f.problems, fmt.Errorf("%s%s: has nested keys; specify a value or a list", place, key))
		case slices.ContainsFunc(f.settings, func(g given) bool { return g.Flag == s.Flag }):
			f.problems = append(f.problems, fmt.Errorf("%s%s: is set twice; remove one", place, key))
		default:
			f.settings = append(f.settings, newGiven(s, value, place+key))
		}
	}
}

// flagValue returns a value of the file as the command line has it.
func flagValue(value any, duration bool) string {
	switch v := value.(type) {
	case nil:
		return ""
	case json.Number:
		if duration {
			return v.String() + "ns"
		}
	case []any:
		var items []string
		for _, item := range v {
			items = append(items, strings.ReplaceAll(flagValue(item, false), ",", `\,`))
		}
		return strings.Join(items, ",")
	}
	return fmt.Sprint(value)
}
