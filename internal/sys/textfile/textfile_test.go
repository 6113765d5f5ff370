package textfile

import (
	"bytes"
	"encoding/binary"
	"testing"
	"unicode/utf16"
	"unicode/utf8"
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
		"UTF-16 without a mark":     utf16Of(binary.LittleEndian, want),
		"the same, big-endian":      utf16Of(binary.BigEndian, want),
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
		"“ab” # “x”\n'cd'": "ab \ncd", "\"ab\",\n": "ab,\n", "1\u00a0h\n\n#\n": "1 h\n\n\n", "": "", "a#b": "a",
	} {
		if got := Words([]byte(data)); got != want {
			t.Errorf("%q: %q, want %q", data, got, want)
		}
	}
}

func TestSettings(t *testing.T) {
	t.Parallel()
	for data, want := range map[string]string{
		"a = “b”\n":                       "a = \"b\"\n",
		"a = „b“ # „c“\n":                 "a = \"b\" # „c“\n",
		"a = ‘b’\n":                       "a = 'b'\n",
		"a = \"b”\n":                      "a = \"b\"\n",
		"a = \"say “b”\"\n":               "a = \"say “b”\"\n",
		"a = \"b \\\" “c\"\n":             "a = \"b \\\" “c\"\n",
		"a = 'it’s'\n":                    "a = 'it’s'\n",
		"a\u00a0= [“b”, “c”]\n":           "a = [\"b\", \"c\"]\n",
		"a = 1 # \xfcber\n":               "a = 1 # ?ber\n",
		"a = \"#\" # x\n":                 "a = \"#\" # x\n",
		"a = \"\u00a0\"\n":                "a = \"\u00a0\"\n",
		"a = \"open\nb = 1\n":             "a = \"open\nb = 1\n",
		"a = \"\"\"\n“x”\n\"\"\"\n":       "a = \"\"\"\n“x”\n\"\"\"\n",
		"a = \xfc\n":                      "a = \xfc\n",
		"a = \"\\\\\"\nb = “c”":           "a = \"\\\\\"\nb = \"c\"",
		"a = \"b\" “c”\n":                 "a = \"b\" \"c\"\n",
		"share = “it's”, \"x\" # 'quoted": "share = \"it's\", \"x\" # 'quoted",
	} {
		if got := Settings([]byte(data)); string(got) != want {
			t.Errorf("%q: %q, want %q", data, got, want)
		}
	}
}

// FuzzSettings: any bytes keep their lines, and what is clean stays as it is.
func FuzzSettings(f *testing.F) {
	f.Add([]byte("a = “b” # c\r\n[d]\ne = 'f'\\"))
	f.Fuzz(func(t *testing.T, data []byte) {
		once := Settings(data)
		if got, want := bytes.Count(once, []byte("\n")), bytes.Count(Text(data), []byte("\n")); got != want {
			t.Fatalf("%q has %d lines, of %d", once, got, want)
		}
		unclean := func(r rune) bool { return r == 0 || r == '\r' || r >= utf8.RuneSelf }
		if !bytes.ContainsFunc(data, unclean) && !bytes.Equal(once, data) {
			t.Fatalf("%q has become %q", data, once)
		}
		_ = Words(data)
	})
}
