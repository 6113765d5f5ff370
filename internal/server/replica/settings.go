package replica

import (
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/forgery"
	"github.com/primebft/prime/internal/sys/health"
)

// safeSettings returns the settings that the replica uses. It reports every value that it had to replace, in the log
// and in the status.
func (o *opening) safeSettings(given config.Config) config.Config {
	safe, problems := given.Safe()
	var texts []string
	for _, p := range problems {
		texts = append(texts, p.Error())
	}
	o.note(health.Settings, strings.Join(texts, ". "))
	return safe
}

// checkForgery warns if the settings of an epoch let one compromised replica have an update executed.
func (o *opening) checkForgery(cfg config.Config) {
	w := forgery.Check(cfg.Cluster, cfg.Dir, cfg.Node.App.Kind == config.AppClassic)
	for _, name := range []string{health.Forgeable, health.ReplicasSubmit} {
		if name == w.Name {
			o.lacks.Begin(name, w.Text)
		} else {
			o.lacks.End(name)
		}
	}
}
