package commandline

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"

	"github.com/alecthomas/kong"
)

// RegisterMappers replaces the decoders of package kong that alter a value silently.
func RegisterMappers(k *kong.Kong) error {
	err := errors.Join(kong.KindMapper(reflect.String, kong.MapperFunc(exactString)).Apply(k),
		kong.TypeMapper(reflect.TypeFor[[]string](), kong.MapperFunc(exactStrings)).Apply(k))
	defaults := kong.NewRegistry().RegisterDefaults()
	for _, zero := range []any{0, int8(0), int16(0), int32(0), int64(0),
		uint(0), uint8(0), uint16(0), uint32(0), uint64(0)} {
		t := reflect.TypeOf(zero)
		err = errors.Join(err, kong.KindMapper(t.Kind(), decimal(defaults.ForType(t))).Apply(k))
	}
	return err
}

// exactString keeps the bytes of an argument. The default decoder replaces those that are not UTF-8.
func exactString(ctx *kong.DecodeContext, target reflect.Value) error {
	token, err := ctx.Scan.PopValue("string")
	if err == nil {
		target.SetString(fmt.Sprint(token.Value))
	}
	return err
}

// exactStrings is exactString for a list: the remaining arguments, or the items in a flag's value.
func exactStrings(ctx *kong.DecodeContext, target reflect.Value) error {
	items := ctx.Scan
	if ctx.Value.Flag != nil {
		token := ctx.Scan.Pop()
		if token.IsEOL() {
			return errors.New("missing value")
		}
		items = kong.ScanAsType(token.Type, splitBytes(fmt.Sprint(token.Value), ctx.Value.Tag.Sep)...)
	}
	for !items.Peek().IsEOL() && (ctx.Value.Flag != nil || items.Peek().IsValue()) {
		token, err := items.PopValue("string")
		if err != nil {
			return err
		}
		target.Set(reflect.Append(target, reflect.ValueOf(fmt.Sprint(token.Value))))
	}
	return nil
}

// splitBytes splits at an ASCII separator. kong.SplitEscaped keeps only valid runes, so it gets each byte as a rune.
func splitBytes(text string, separator rune) (items []string) {
	var runes []rune
	for _, b := range []byte(text) {
		runes = append(runes, rune(b))
	}
	for _, part := range kong.SplitEscaped(string(runes), separator) {
		var item []byte
		for _, r := range part {
			item = append(item, byte(r))
		}
		items = append(items, string(item))
	}
	return items
}

var leadingZeros = regexp.MustCompile(`^([-+]?)0[0_]*([0-9])`)

// decimal wraps an integer decoder, which would read a number with leading zeros as octal.
func decimal(inner kong.Mapper) kong.MapperFunc {
	return func(ctx *kong.DecodeContext, target reflect.Value) error {
		token, err := ctx.Scan.PopValue("int")
		if err != nil {
			return err
		}
		digits := leadingZeros.ReplaceAllString(fmt.Sprint(token.Value), "$1$2")
		return inner.Decode(ctx.WithScanner(kong.ScanAsType(kong.FlagValueToken, digits)), target)
	}
}
