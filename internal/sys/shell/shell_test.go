package shell

import (
	"os/exec"
	"testing"
)

// TestCommand: a shell gives back the words that a command was made of.
func TestCommand(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("needs bash: make test-all runs it")
	}
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip("there is no bash here")
	}
	for _, word := range []string{
		"", "demo/r1", "plant 7/r1", "it's", `a"b`, `back\slash`, "$HOME", "`id`", "$(id)", "a;b", "a&b", "*",
		"~", "~root", "#x", "!x", "a\nb", "tab\there", "\x1b[31m", "bad \xff byte", "Werk Süd", "変電所", "“quoted”",
		"\ufffd", "a'b\nc\\d", "{a,b}", "x=y", "\u00a0", "\u0085",
	} {
		out, err := exec.Command(bash, "-c", "printf %s "+Command(word)).Output()
		if err != nil || string(out) != word {
			t.Errorf("%q is written %s, which is read as %q, %v", word, Command(word), out, err)
		}
	}
	if got, want := Command("prime", "run", "--dir", "demo/r1"), "prime run --dir demo/r1"; got != want {
		t.Errorf("%s, want %s: simple words stay readable", got, want)
	}
	if got, want := Name("-x"), "./-x"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
