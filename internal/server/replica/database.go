package replica

import (
	"strings"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/database"
)

// updateDatabaseWarnings copies the warnings of an app.Reporter into the replica's list, which dates and logs them. It
// returns the application's report, or nil if it has none.
func (r *Replica) updateDatabaseWarnings() *app.Report {
	r.reporting.Lock() // or an older report could overwrite a newer one
	defer r.reporting.Unlock()
	report, list := database.ReportOf(r.app), r.opening.lacks
	if report == nil {
		return nil
	}
	current := map[string]bool{}
	for _, w := range report.Warnings {
		current[database.WarningPrefix+w.Kind] = true
		list.Begin(database.WarningPrefix+w.Kind, w.Text)
	}
	for _, t := range list.All() {
		if strings.HasPrefix(t.Name, database.WarningPrefix) && !current[t.Name] {
			list.End(t.Name)
		}
	}
	return report
}
