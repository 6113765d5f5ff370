package datagram

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// What operators are told about the size of datagrams is what they have on the wire, with the headers of IPv4 and UDP.
func TestManualNamesTheSize(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(filepath.Join("..", "..", "..", "docs/operate/troubleshooting.md"))
	if err != nil {
		t.Fatal(err)
	}
	size := Payload + 20 + 8
	want := fmt.Sprintf("at most %d,%03d bytes with their headers", size/1000, size%1000)
	if text := strings.Join(strings.Fields(string(page)), " "); !strings.Contains(text, want) { // wherever its lines end
		t.Errorf("docs/operate/troubleshooting.md does not say %q", want)
	}
}
