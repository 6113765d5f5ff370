package commandline

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"

	"github.com/alecthomas/kong"
)

// registerMappers replaces the decoders of package kong that alter a value silently.
func registerMappers(k *kong.Kong) error {
	err := kong.KindMapper(reflect.String, kong.MapperFunc(exactString)).Apply(k)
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
