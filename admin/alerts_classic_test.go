package admin

import (
	"path/filepath"
	"strings"
	"testing"
)

// classicFaults has, for each alert of prime-classic, series that fire only that alert. TestClassicAttacks in that
// program checks the names of the metrics.
var classicFaults = map[string][]map[string]string{
	"": {
		{"series": "prime_classic_application_ready", "values": "1 0 1 0 1x26"},
		{"series": "prime_classic_resets_total", "values": "1x10 0x19"},
		{"series": `prime_classic_dropped_total{reason="old"}`, "values": "0+9x30"},
		{"series": `prime_classic_dropped_total{reason="malformed"}`, "values": "0 1x29"},
	},
	"PrimeClassicApplicationDown": {{"series": "prime_classic_application_ready", "values": "1 0x29"}},
	"PrimeClassicSystemReset":     {{"series": "prime_classic_resets_total", "values": "1x10 2x19"}},
	"PrimeClassicUpdatesDropped":  {{"series": `prime_classic_dropped_total{reason="signature"}`, "values": "0+1x30"}},
}

func TestClassicAlerts(t *testing.T) {
	t.Parallel()
	tool := promtool(t)
	rules, err := filepath.Abs(filepath.Join(monitoring, "alerts.yml"))
	if err != nil {
		t.Fatal(err)
	}
	for alert, series := range classicFaults {
		firesExactly(t, tool, rules, series, 30, strings.Fields(alert))
	}
	firesExactly(t, tool, rules, []map[string]string{{"series": "prime_classic_resets_total", "values": "1x30"},
		{"series": "process_start_time_seconds", "values": "-9000x10 650x19"}}, 30, []string{"PrimeClassicSystemReset"})
}
