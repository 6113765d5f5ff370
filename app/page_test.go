package app_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

// A log that only grows: its full pages never change. What does change comes after them, so that they stay in place.
func ExamplePage() {
	type part struct {
		page  app.Page
		bytes [app.PageBytes]byte // a large application has them in a file
	}
	full, rest := []*part{{}, {}}, "the last lines"

	var snapshot bytes.Buffer // as Snapshot.WriteTo does it
	for _, p := range full {
		if err := p.page.Write(&snapshot, func() ([]byte, error) { return p.bytes[:], nil }); err != nil {
			panic(err)
		}
	}
	snapshot.WriteString(rest)

	var here, lacking part // as Restore does it, which finds the first part in its own files
	if err := errors.Join(here.page.Skip(&snapshot), lacking.page.Read(&snapshot, &lacking.bytes)); err != nil {
		panic(err)
	}
	fmt.Println(snapshot.String())
	// Output: the last lines
}

// TestPageAsPlainBytes: with writers and readers that know no pages, a page is its bytes, each time.
func TestPageAsPlainBytes(t *testing.T) {
	t.Parallel()
	content := bytes.Repeat([]byte("page"), app.PageBytes/4)
	var p app.Page
	var stream bytes.Buffer
	for range 2 {
		if err := p.Write(&stream, func() ([]byte, error) { return content, nil }); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(stream.Bytes(), bytes.Repeat(content, 2)) {
		t.Fatalf("%d other bytes are written", stream.Len())
	}
	stream.WriteString("rest")
	into := new([app.PageBytes]byte)
	err := errors.Join(p.Skip(&stream), p.Read(&stream, into))
	if err != nil || !bytes.Equal(into[:], content) || stream.String() != "rest" {
		t.Errorf("%v, %d bytes are left", err, stream.Len())
	}
	if p.Skip(strings.NewReader("short")) == nil || p.Read(strings.NewReader("short"), into) == nil {
		t.Error("a snapshot that ends within a page is taken")
	}
}

// TestPageErrors: nothing is written of a page that cannot be loaded or has another size, and the writer's error is
// returned as it is.
func TestPageErrors(t *testing.T) {
	t.Parallel()
	var p app.Page
	var stream bytes.Buffer
	failed := errors.New("failed")
	if err := p.Write(&stream, func() ([]byte, error) { return nil, failed }); err != failed {
		t.Errorf("when load fails: %v", err)
	}
	for _, size := range []int{0, app.PageBytes - 1, app.PageBytes + 1} {
		if p.Write(&stream, func() ([]byte, error) { return make([]byte, size), nil }) == nil || stream.Len() > 0 {
			t.Errorf("%d bytes are a page", size)
		}
	}
	from, to := io.Pipe()
	from.CloseWithError(failed)
	if err := p.Write(to, func() ([]byte, error) { return make([]byte, app.PageBytes), nil }); err != failed {
		t.Errorf("when the writer fails: %v", err)
	}
}
