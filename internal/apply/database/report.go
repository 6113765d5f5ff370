package database

import (
	"regexp"
	"strings"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sys/figures"
)

// Limits of an app.Report.
const (
	maxWarnings    = 16
	maxWarningText = 512
)

// WarningPrefix and an app.Warning's kind form the name of a health warning.
const WarningPrefix = "database-"

var validKind = regexp.MustCompile(`^[a-z0-9-]{1,32}$`)

// ReportOf returns the report of an application's database, or nil if that is no app.Reporter. Its warnings have
// distinct kinds that are fit for a metric's label, and texts that are fit for a terminal.
func ReportOf(a app.Application) *app.Report {
	reporter, ok := app.DatabaseOf(a).(app.Reporter)
	if !ok {
		return nil
	}
	report := reporter.Report()
	given, seen := report.Warnings, map[string]bool{}
	report.Warnings = nil
	for _, w := range given[:min(len(given), maxWarnings)] {
		if !validKind.MatchString(w.Kind) {
			w.Kind = "other"
		}
		if !seen[w.Kind] {
			seen[w.Kind] = true
			w.Text = figures.Printable(strings.ToValidUTF8(w.Text[:min(len(w.Text), maxWarningText)], ""))
			report.Warnings = append(report.Warnings, w)
		}
	}
	return &report
}
