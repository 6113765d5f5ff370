package textfile

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// JSON decodes a signed file into the value that v points to, such that every JSON reader sees the values that were
// verified. It is json.Unmarshal, and also requires that each key is exactly the name of a field, and occurs once in
// its object. json.Unmarshal alone ignores case and unknown keys, and takes the last of two duplicates.
//
// Only lists and pointers may be null, and bytes must be a string. A json.RawMessage is not examined: pass it to JSON
// when it is decoded. Maps, interfaces and other types that decode JSON objects themselves are an error.
//
// A list has at most maxList elements, or as many as its field's tag `max:"…"` says; this is checked before any of them
// is stored. After an error v is filled in as by LenientJSON, so that the caller can report a newer version of the
// format instead.
func JSON(text []byte, v any) error {
	if !json.Valid(text) {
		return ExplainJSON(text, json.Unmarshal(text, v)) // reports the syntax error, and decodes nothing
	}
	c := keyCheck{json.NewDecoder(bytes.NewReader(text)), map[reflect.Type]map[string]field{}}
	c.tokens.UseNumber()
	if err := c.value(field{reflect.TypeOf(v).Elem(), maxList}, ""); err != nil {
		_ = LenientJSON(text, v)
		return err
	}
	return json.Unmarshal(text, v)
}

// ExplainJSON replaces a syntax error of json.Unmarshal by the fault of its line, if there is one.
func ExplainJSON(text []byte, err error) error {
	if at, ok := errors.AsType[*json.SyntaxError](err); ok {
		if f := CheckLine(text, 1+bytes.Count(text[:max(at.Offset-1, 0)], []byte("\n"))); f != nil {
			return f
		}
	}
	return err
}

// An element of three bytes, "{},", can decode to a hundred, so the size of a text does not bound its memory well.
const (
	maxList   = 1024 // elements of a list in JSON, by default
	maxValues = 8192 // values of a whole text in LenientJSON
)

// LenientJSON is json.Unmarshal for an untrusted message in which later versions may add fields. It refuses a text with
// more than maxValues values before it decodes any.
func LenientJSON(text []byte, v any) error {
	values, quoted := 1, false
	for i := 0; i < len(text); i++ {
		switch b := text[i]; {
		case b == '\\':
			i++
		case b == '"':
			quoted = !quoted
		case !quoted && (b == ',' || b == '[' || b == '{'):
			if values++; values > maxValues {
				return fmt.Errorf("it has more than %d values", maxValues)
			}
		}
	}
	return json.Unmarshal(text, v)
}

// keyCheck checks the keys and the lengths of lists in well-formed JSON. Its recursion is bounded by the Go type.
type keyCheck struct {
	tokens *json.Decoder
	fields map[reflect.Type]map[string]field // of each struct type, by JSON name
}

// field is the type of a value and, for a list, the most elements that it may have.
type field struct {
	reflect.Type
	limit int
}

// firstByte records how a JSON value begins, and discards it without a copy.
type firstByte byte

// UnmarshalJSON implements json.Unmarshaler.
func (b *firstByte) UnmarshalJSON(text []byte) error {
	*b = firstByte(text[0])
	return nil
}

// value checks the next value, which will be decoded into f at path.
func (c *keyCheck) value(f field, path string) error {
	t := f.Type
	nullable := t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice // as json.Marshal writes nil
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch p, kind := reflect.PointerTo(t), t.Kind(); {
	case t == reflect.TypeFor[json.RawMessage]():
		return c.tokens.Decode(new(firstByte))
	case p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()),
		kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8:
		return c.scalar(path, true)
	case p.Implements(reflect.TypeFor[json.Unmarshaler]()), kind == reflect.Map, kind == reflect.Interface,
		kind == reflect.Array, kind == reflect.Pointer:
		return fmt.Errorf("field %q: type %s cannot be decoded strictly", path, t)
	case kind != reflect.Struct && kind != reflect.Slice:
		return c.scalar(path, false)
	}
	first, err := c.tokens.Token()
	switch {
	case err != nil || first == nil && nullable:
		return err
	case first == nil:
		return errNull(path)
	case t.Kind() == reflect.Struct && first == json.Delim('{'):
		err = c.object(t, path)
	case t.Kind() == reflect.Struct:
		return fmt.Errorf("%s must be an object", describe(path))
	case first != json.Delim('['):
		return fmt.Errorf("%s must be a list", describe(path))
	default:
		for i := 1; err == nil && c.tokens.More(); i++ {
			if i > f.limit {
				return fmt.Errorf("%s has more than %d elements", describe(path), f.limit)
			}
			err = c.value(field{t.Elem(), maxList}, path+"["+strconv.Itoa(i)+"]")
		}
	}
	if err == nil {
		_, err = c.tokens.Token() // the closing bracket
	}
	return err
}

// scalar checks a value without members. json.Unmarshal would ignore null, and take a list of numbers for bytes.
func (c *keyCheck) scalar(path string, quoted bool) error {
	var first firstByte
	switch err := c.tokens.Decode(&first); {
	case err != nil:
		return err
	case first == 'n':
		return errNull(path)
	case quoted && first != '"':
		return fmt.Errorf("field %q must be a string", path)
	}
	return nil
}

func errNull(path string) error { return fmt.Errorf("%s must not be null", describe(path)) }

// describe names the value at path in an error.
func describe(path string) string {
	if path == "" {
		return "the value"
	}
	return fmt.Sprintf("field %q", path)
}

// object checks the members of an object.
func (c *keyCheck) object(t reflect.Type, path string) error {
	if path != "" {
		path += "."
	}
	if c.fields[t] == nil {
		c.fields[t] = fieldsOf(t)
	}
	var seen []string
	for c.tokens.More() {
		token, err := c.tokens.Token()
		if err != nil {
			return err
		}
		key, _ := token.(string)
		member, known := c.fields[t][key]
		if !known {
			return unknownField(path, key, slices.Sorted(maps.Keys(c.fields[t])))
		}
		if slices.Contains(seen, key) {
			return fmt.Errorf("duplicate field %q", path+key)
		}
		seen = append(seen, key)
		if err := c.value(member, path+key); err != nil {
			return err
		}
	}
	return nil
}

// unknownField returns the error for an untrusted key, which it shortens and escapes.
func unknownField(path, key string, known []string) error {
	err := fmt.Errorf("unknown field %+q", path+key[:min(len(key), 40)])
	if i := slices.IndexFunc(known, func(name string) bool { return strings.EqualFold(name, key) }); i >= 0 {
		return fmt.Errorf("%w: it must be spelled %q", err, known[i])
	}
	return err
}

// fieldsOf returns the fields of a struct that have a JSON name in their tag, including promoted ones.
func fieldsOf(t reflect.Type) map[string]field {
	fields := map[string]field{}
	for _, f := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" && name != "-" {
			limit, _ := strconv.Atoi(f.Tag.Get("max"))
			fields[name] = field{f.Type, cmp.Or(limit, maxList)}
		}
	}
	return fields
}
