package database_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/database"
)

type warner struct {
	app.Database
	warnings []app.Warning
}

func (w warner) Report() app.Report { return app.Report{Warnings: w.warnings} }

func TestReportIsBounded(t *testing.T) {
	given := []app.Warning{
		{Kind: "long", Text: "x" + strings.Repeat("é", 1000)},
		{Kind: "long", Text: "a second sample would fail the whole scrape"},
		{Kind: "Not a \"label\"", Text: "\x1b[2J"},
	}
	for i := range 100 {
		given = append(given, app.Warning{Kind: fmt.Sprint(i)})
	}
	before := slices.Clone(given)
	got := database.ReportOf(app.Durable(warner{warnings: given})).Warnings
	if len(got) != 15 || got[0].Text != "x"+strings.Repeat("é", 255) || got[14].Kind != "12" {
		t.Fatalf("the warnings are %q", got)
	}
	if got[1].Kind != "other" || strings.Contains(got[1].Text, "\x1b") {
		t.Errorf("an invalid warning has become %q", got[1])
	}
	if !slices.Equal(given, before) {
		t.Error("the application's warnings were modified")
	}
	if report := database.ReportOf(app.Durable(struct{ app.Database }{})); report != nil {
		t.Errorf("a database without reports has the report %v", report)
	}
}
