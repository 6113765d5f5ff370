package replica

import (
	"strings"
	"sync"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/database"
	"github.com/primebft/prime/internal/sys/health"
)

// databaseWarnings copies the warnings of an app.Reporter into the replica's list, which dates and logs them.
type databaseWarnings struct{ mu sync.Mutex }

// update returns the application's report, or nil if it has none.
func (d *databaseWarnings) update(a app.Application, list *health.List) *app.Report {
	d.mu.Lock() // or an older report could overwrite a newer one
	defer d.mu.Unlock()
	report := database.ReportOf(a)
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
