// Package tomlfile reads a TOML file into a struct, and says of every fault on which line it is. What the
// struct does not have is a fault. Package config reads its files by tables of settings instead.
package tomlfile

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
)

const (
	// maxFile is the largest file that is read, bytes.
	maxFile = 1 << 20
	// maxUnknown is how many settings that do not exist are named.
	maxUnknown = 100
)

// File is where the settings of a file are.
type File struct {
	name    string
	lines   textfile.Lines
	unknown []error // a fault for each setting that does not exist
}

// Read returns the text of a file that Decode can read: its size is limited. remedy says what to do if it cannot
// be read.
func Read(name, remedy string) ([]byte, error) {
	text, err := fsutil.ReadUpTo(name, maxFile)
	if err != nil {
		return nil, &config.Problem{File: name, What: "it cannot be read: " + fsutil.Reason(err), Remedy: remedy}
	}
	return text, nil
}

// Decode reads the text of a file; name is its name in messages, and page the one that shows how it is written.
// Of settings that do not exist, Place says.
func Decode(name, page string, data []byte, into any) (File, error) {
	f := File{name: name}
	if len(data) > maxFile {
		return f, &config.Problem{File: name, What: "it is larger than 1 MiB", Remedy: "is it the right file?"}
	}
	data = textfile.Text(data)
	if textfile.TooComplex(data) > 0 {
		return f, &config.Problem{File: name, What: "it has too many tables", Remedy: "is it the right file?"}
	}
	text := string(data)
	f.lines = textfile.Locate(text)
	meta, err := toml.Decode(text, into)
	if err != nil {
		return f, f.syntax(data, err, page+" describes the syntax")
	}
	if key, earlier := textfile.Respelled(meta.Keys()); key != "" { // a signed file must have one meaning
		return f, &config.Problem{File: name, Line: f.first()[key], Field: fmt.Sprintf("%.80s", key),
			What: fmt.Sprintf("it is another spelling of %.80s", earlier), Remedy: "write each key in lower case, once"}
	}
	if unknown := meta.Undecoded(); len(unknown) > 0 {
		f.blame(unknown[:min(len(unknown), maxUnknown)], paths(reflect.TypeOf(into).Elem(), ""), page)
	}
	return f, nil
}

// blame notes settings that do not exist.
func (f *File) blame(unknown []toml.Key, known []string, page string) {
	first := f.first()
	for _, key := range unknown {
		p := &config.Problem{File: f.name, Line: first[key.String()], Field: fmt.Sprintf("%.80s", key),
			What: "there is no such setting", Remedy: page + " lists them; remove it"}
		if near := textfile.Nearest(key.String(), known); near != "" {
			p.Remedy = fmt.Sprintf("did you mean %s?", near)
		}
		f.unknown = append(f.unknown, p)
	}
}

// Place returns all faults: those settings that do not exist, and those in err, which it completes with the
// file, and the lines of their fields.
func (f File) Place(err error) error {
	for _, p := range config.Problems(err) {
		p.File = f.name
		if p.Line == 0 {
			p.Line = f.lines.Of(p.Field)
		}
	}
	return errors.Join(append(f.unknown, err)...)
}

// wrongType is how the parser words an error about a value's type, which has no position of its own.
var wrongType = regexp.MustCompile(`^toml: line (\d+) \(last key "([^"]*)"\): (.*)$`)

// syntax is what the parser says about a file.
func (f File) syntax(text []byte, err error, remedy string) error {
	p := &config.Problem{File: f.name, What: fmt.Sprintf("%.200s", err), Remedy: remedy}
	if at, ok := errors.AsType[toml.ParseError](err); ok {
		p.Line, p.Field = at.Position.Line, fmt.Sprintf("%.80s", at.LastKey)
		p.What = fmt.Sprintf("%.200s", at.Message)
		if bad := textfile.CheckLine(text, p.Line); bad != nil {
			p.Field, p.What, p.Remedy = "", bad.What, bad.Remedy
		}
	} else if m := wrongType.FindStringSubmatch(err.Error()); m != nil {
		p.Field, p.What = fmt.Sprintf("%.80s", m[2]), fmt.Sprintf("%.200s", m[3])
		p.Line, _ = strconv.Atoi(m[1])
	}
	return p
}

// first is the first line with each setting, whose name does not say in which of several tables it is.
func (f *File) first() map[string]int {
	first := map[string]int{}
	for name, line := range f.lines {
		name = number.ReplaceAllString(name, "")
		if least := first[name]; least == 0 || line < least {
			first[name] = line
		}
	}
	return first
}

var number = regexp.MustCompile(`\[\d+\]`)

// paths are the names of all settings that a struct has.
func paths(t reflect.Type, prefix string) (all []string) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return []string{strings.TrimSuffix(prefix, ".")}
	}
	for i := range t.NumField() {
		field := t.Field(i)
		name := field.Tag.Get("toml")
		if name != "" {
			name = prefix + name + "."
		} else if field.Anonymous {
			name = prefix
		} else {
			continue
		}
		all = append(all, paths(field.Type, name)...)
	}
	return all
}
