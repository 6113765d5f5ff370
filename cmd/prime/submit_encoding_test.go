package main

import (
	"slices"
	"strings"
	"testing"
)

func TestSubmitRefusesUTF16WithoutAMark(t *testing.T) {
	t.Parallel()
	for input, want := range map[string][]string{
		"a\x00\n\x00b\x00\n\x00":       nil,
		"a\x00b\x00\r\x00\n\x00":       nil,
		"\x00a\x00\n\x00b\x00\n":       nil,
		"a\x00b\x00":                   nil,
		"key\x00value\n\x01\x00\x02\n": {"key\x00value", "\x01\x00\x02"},
		"\x00\x00\x00\n":               {"\x00\x00\x00"},
		"a\nb\n":                       {"a", "b"},
	} {
		var payloads []string
		var refusal error
		readUpdates(strings.NewReader(input), 100, nil, func(s *submission) bool {
			if refusal = s.err; refusal == nil {
				payloads = append(payloads, string(s.payload))
			}
			return refusal == nil
		})
		if !slices.Equal(payloads, want) || (refusal == errUnmarkedUTF16) != (want == nil) {
			t.Errorf("%q: payloads %q, error %v", input, payloads, refusal)
		}
	}
}
