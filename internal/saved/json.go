package saved

import (
	"bytes"
	"encoding"
	"encoding/json"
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
// A value whose type decodes itself, such as json.RawMessage, is not examined: pass it to JSON when it is decoded. v
// must not contain maps or interfaces. After an error about a key v is filled in, so that the caller can report a
// newer version of the format instead.
func JSON(text []byte, v any) error {
	if err := json.Unmarshal(text, v); err != nil {
		return err
	}
	c := keyCheck{json.NewDecoder(bytes.NewReader(text)), map[reflect.Type]map[string]reflect.Type{}}
	return c.value(reflect.TypeOf(v), "")
}

// keyCheck checks the keys of a text that json.Unmarshal has accepted. Its recursion is bounded by the Go type.
type keyCheck struct {
	tokens *json.Decoder
	fields map[reflect.Type]map[string]reflect.Type // of each struct type, by JSON name
}

// skipped discards a JSON value without copying it.
type skipped struct{}

// UnmarshalJSON implements json.Unmarshaler.
func (*skipped) UnmarshalJSON([]byte) error { return nil }

// value checks the next value, which was decoded into a t at path.
func (c *keyCheck) value(t reflect.Type, path string) error {
	if !hasFields(t) {
		return c.tokens.Decode(&skipped{})
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	first, err := c.tokens.Token()
	switch {
	case err != nil || first == nil: // null
		return err
	case t.Kind() == reflect.Struct:
		err = c.object(t, path)
	case t.Kind() == reflect.Slice:
		for i := 1; err == nil && c.tokens.More(); i++ {
			err = c.value(t.Elem(), path+"["+strconv.Itoa(i)+"]")
		}
	default:
		err = fmt.Errorf("field %s: type %s cannot be decoded strictly", path, t)
	}
	if err == nil {
		_, err = c.tokens.Token() // the closing bracket
	}
	return err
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
		field, known := c.fields[t][key]
		if !known {
			return unknownField(path, key, slices.Sorted(maps.Keys(c.fields[t])))
		}
		if slices.Contains(seen, key) {
			return fmt.Errorf("duplicate field %q", path+key)
		}
		seen = append(seen, key)
		if err := c.value(field, path+key); err != nil {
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

// hasFields reports whether encoding/json matches keys when it decodes a t.
func hasFields(t reflect.Type) bool {
	if p := reflect.PointerTo(t); p.Implements(reflect.TypeFor[json.Unmarshaler]()) ||
		p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) {
		return false
	}
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return hasFields(t.Elem())
	case reflect.Struct, reflect.Map, reflect.Interface:
		return true
	}
	return false
}

// fieldsOf returns the fields of a struct that have a JSON name in their tag, including promoted ones.
func fieldsOf(t reflect.Type) map[string]reflect.Type {
	fields := map[string]reflect.Type{}
	for _, f := range reflect.VisibleFields(t) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" && name != "-" {
			fields[name] = f.Type
		}
	}
	return fields
}
