package admin

import (
	"path/filepath"
	"strings"
	"testing"
)

// proxyFaults has, for each alert of prime proxy, series that fire only that alert. The proxy's
// TestManualAndAlertsNameMetrics checks the names of the metrics.
var proxyFaults = map[string][]map[string]string{
	"": { // a restart
		{"series": `up{job="prime-proxy"}`, "values": "1 0 1x28"},
		{"series": "prime_proxy_ready", "values": "1 _ 0 1x27"},
	},
	"PrimeProxyDown":     {{"series": `up{job="prime-proxy"}`, "values": "1 0x29"}},
	"PrimeProxyNotReady": {{"series": "prime_proxy_ready", "values": "1 0x29"}},
}

func TestProxyAlerts(t *testing.T) {
	t.Parallel()
	tool := promtool(t)
	rules, err := filepath.Abs(filepath.Join(monitoring, "alerts.yml"))
	if err != nil {
		t.Fatal(err)
	}
	for alert, series := range proxyFaults {
		firesExactly(t, tool, rules, series, 30, strings.Fields(alert))
	}
}
