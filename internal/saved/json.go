package saved

import (
	"bytes"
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
// when it is decoded. Maps, interfaces and other types that decode JSON objects themselves are an error. After an error
// about a key v is filled in, so that the caller can report a newer version of the format instead.
func JSON(text []byte, v any) error {
	if err := json.Unmarshal(text, v); err != nil {
		return err
	}
	c := keyCheck{json.NewDecoder(bytes.NewReader(text)), map[reflect.Type]map[string]reflect.Type{}}
	return c.value(reflect.TypeOf(v).Elem(), "")
}

// keyCheck checks the keys of a text that json.Unmarshal has accepted. Its recursion is bounded by the Go type.
type keyCheck struct {
	tokens *json.Decoder
	fields map[reflect.Type]map[string]reflect.Type // of each struct type, by JSON name
}

// firstByte records how a JSON value begins, and discards it without a copy.
type firstByte byte

// UnmarshalJSON implements json.Unmarshaler.
func (b *firstByte) UnmarshalJSON(text []byte) error {
	*b = firstByte(text[0])
	return nil
}

// value checks the next value, which was decoded into a t at path.
func (c *keyCheck) value(t reflect.Type, path string) error {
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
	case t.Kind() == reflect.Struct:
		err = c.object(t, path)
	default:
		for i := 1; err == nil && c.tokens.More(); i++ {
			err = c.value(t.Elem(), path+"["+strconv.Itoa(i)+"]")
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

func errNull(path string) error {
	if path == "" {
		return errors.New("the value must not be null")
	}
	return fmt.Errorf("field %q must not be null", path)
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
