package bench

import (
	"testing"
	"time"
)

// TestIdleReport: what was taken in six minutes becomes a share, and bytes in an hour.
func TestIdleReport(t *testing.T) {
	t.Parallel()
	from := taken{at: time.Unix(0, 0), cpu: time.Second, written: map[int]int64{2: 4096}}
	to := taken{at: time.Unix(360, 0), cpu: 10 * time.Second, written: map[int]int64{2: 8192}}
	before, after := []Status{{Replica: 2}}, []Status{{Replica: 2}}
	before[0].Storage.LogBytes, after[0].Storage.LogBytes = 100, 400
	r := newIdleReport(from, to, before, after)
	if r.DurationS != 360 || r.CPUShare != 0.025 || r.LogBytesPerHour[2] != 3000 || r.WriteBytesPerHour[2] != 40960 {
		t.Errorf("%+v", r)
	}
}

func TestWriteBytes(t *testing.T) {
	t.Parallel()
	if n, ok := writeBytes("wchar: 1\ncancelled_write_bytes: 2\nwrite_bytes: 3\n"); n != 3 || !ok {
		t.Errorf("%d, %t; want 3", n, ok)
	}
	for _, text := range []string{"", "wchar: 1\n", "write_bytes: many\n"} {
		if n, ok := writeBytes(text); ok {
			t.Errorf("%q gives %d", text, n)
		}
	}
}
