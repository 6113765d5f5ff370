package textfile

import (
	"encoding/binary"
	"testing"
	"unicode/utf16"
)

// utf16Of is text as Windows saves it.
func utf16Of(order binary.AppendByteOrder, text string) []byte {
	var b []byte
	for _, u := range utf16.Encode([]rune(text)) {
		b = order.AppendUint16(b, u)
	}
	return b
}

// TestText: one text, however it was saved.
func TestText(t *testing.T) {
	t.Parallel()
	const want = "id = 1 # Süd\nf = 2\n"
	for name, data := range map[string][]byte{
		"plain":                     []byte(want),
		"byte order mark":           []byte("\ufeff" + want),
		"UTF-16":                    utf16Of(binary.LittleEndian, "\ufeff"+want),
		"UTF-16, big-endian":        utf16Of(binary.BigEndian, "\ufeff"+want),
		"line ends of Windows":      []byte("id = 1 # Süd\r\nf = 2\r\n"),
		"line ends of an old Mac":   []byte("id = 1 # Süd\rf = 2\r"),
		"UTF-16 with these, as all": utf16Of(binary.LittleEndian, "\ufeffid = 1 # Süd\r\nf = 2\r\n"),
	} {
		if got := Text(data); string(got) != want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestWords(t *testing.T) {
	t.Parallel()
	for data, want := range map[string]string{
		"\"ab\" # x\n'cd'": "ab \ncd\n", "\"ab\",\n": "ab,\n", "1 h\n\n#\n": "1 h\n\n\n", "": "", "a#“\xfc": "a\n",
	} {
		if got, bad := Words([]byte(data)); got != want || bad != nil {
			t.Errorf("%q: %q, want %q", data, got, want)
		}
	}
}

// TestOnlyTheRefusedLineIsBlamed: a curly quote in a string or a comment does not hide another syntax error.
func TestOnlyTheRefusedLineIsBlamed(t *testing.T) {
	t.Parallel()
	text := []byte("a = \"it’s\"\nb = = # “x”\nc = “x”\n")
	if f := CheckLine(text, 2); f != nil {
		t.Errorf("line 2: %v", f)
	}
	if f := CheckLine(text, 3); f == nil || f.Line != 3 {
		t.Errorf("line 3: %v", f)
	}
}
