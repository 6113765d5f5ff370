package address

import (
	"net"
	"os"
	"strings"
	"testing"
)

func TestMonitoringNamesAreNotRebound(t *testing.T) {
	t.Parallel()
	machine, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		local, host string
		want        bool
	}{
		{"127.0.0.1", "host.docker.internal:8100", false},
		{"127.0.0.1", "host.containers.internal:8100", false},
		{"127.0.0.1", "r1.LOCALHOST.:8100", false},
		{"127.0.0.1", "host.docker.internal.page.example", true},
		{"127.0.0.1", "notlocalhost", true},
		{"127.0.0.1", machine + ".page.example", true},
		{"127.0.1.1", machine + ".plant.example:8100", strings.Contains(machine, ".")},
		{"127.0.1.1", "page.example", true},
	} {
		if got := Rebound(&net.TCPAddr{IP: net.ParseIP(test.local)}, test.host); got != test.want {
			t.Errorf("%s at %s: got %t", test.host, test.local, got)
		}
	}
}
