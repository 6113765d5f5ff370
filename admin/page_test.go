package admin

import (
	"bytes"
	"flag"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/state/transfer"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the table of docs/reference/metrics.md")

// TestMetricsPage keeps the table of metrics true: it is made of the metrics themselves.
func TestMetricsPage(t *testing.T) {
	t.Parallel()
	path := filepath.Join("..", "docs/reference/metrics.md")
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	const head = "| metric and labels | kind | meaning |\n|---|---|---|\n"
	before, _, _ := bytes.Cut(page, []byte(head))
	want := bytes.NewBuffer(bytes.Clone(before))
	want.WriteString(head)
	fmt.Fprintf(want, "| `%s` | gauge | %s |\n", answeringName, answeringHelp)
	for _, m := range metrics {
		kind := map[prometheus.ValueType]string{gauge: "gauge", counter: "counter"}[m.kind]
		if kind == "" {
			kind = "histogram"
		}
		labels := ""
		if len(m.labels) > 0 {
			labels = "{" + strings.Join(m.labels, ",") + "}"
		}
		fmt.Fprintf(want, "| `%s%s` | %s | %s |\n", m.name, labels, kind, m.help)
	}
	if *rewrite {
		if err := os.WriteFile(path, want.Bytes(), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if !bytes.Equal(page, want.Bytes()) {
		t.Errorf("%s is not what the metrics say: run go test ./admin -run MetricsPage -rewrite", path)
	}
}

func TestPageShowsATransfer(t *testing.T) {
	status := prime.Status{Transfer: transfer.Progress{Ordinal: 9, Phase: "blocks", Done: 4, Blocks: 16, Stored: 1 << 20,
		Size: 4 << 20, PerS: 1 << 20, LeftS: 3}}
	var page bytes.Buffer
	err := pageTemplate.Execute(&page, newPageView(&status, httptest.NewRequest("GET", "/", nil)))
	if want := "1.0 MiB of 4.0 MiB at 1.0 MiB/s, about 3s left"; err != nil || !strings.Contains(page.String(), want) {
		t.Errorf("%v; no %q in\n%s", err, want, &page)
	}
}
