package admin

import (
	"io/fs"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/node"
)

// Collector is the replica's metrics for a program that has a registry of its own. One with several replicas tells them
// apart with prometheus.WrapRegistererWith.
func Collector(r Replica) prometheus.Collector { return collector{newSource(r)} }

// collector makes all metrics of what the replica says at a scrape, so that between scrapes they cost it nothing.
type collector struct{ source *source }

// metric is one name: what it means, and how it is read.
type metric struct {
	name, help string
	kind       prometheus.ValueType
	labels     []string
	read       func(*sample)
}

const (
	gauge   = prometheus.GaugeValue
	counter = prometheus.CounterValue
)

// sample is what a metric is read from, and where its values go.
type sample struct {
	*prime.Status
	machine fs.FS
	desc    *prometheus.Desc
	kind    prometheus.ValueType
	out     chan<- prometheus.Metric
}

// put gives a value, with one value for each label.
func (s *sample) put(value float64, labels ...string) {
	s.out <- prometheus.MustNewConstMetric(s.desc, s.kind, value, labels...)
}

// putIf gives a value that is 1 for yes and 0 for no.
func (s *sample) putIf(is bool, labels ...string) {
	value := 0.0
	if is {
		value = 1
	}
	s.put(value, labels...)
}

// putTimes gives a histogram of durations, the buckets of which have powers of two as their bounds, in nanoseconds.
func (s *sample) putTimes(times []node.Bucket, nanos int64, labels ...string) {
	const shortest, longest = 17, 34 // 0.13 ms and 17 s
	buckets, count := map[float64]uint64{}, uint64(0)
	for i := shortest; i <= longest; i++ {
		buckets[float64(uint64(1)<<i)/1e9] = 0
	}
	for _, t := range times {
		count += t.Count
		for i := shortest; i <= longest; i++ {
			if t.Below <= 1<<i {
				buckets[float64(uint64(1)<<i)/1e9] += t.Count
			}
		}
	}
	s.out <- prometheus.MustNewConstHistogram(s.desc, count, float64(nanos)/1e9, buckets, labels...)
}

// answering is the one metric of a replica that does not answer.
const (
	answeringName = "prime_answering"
	answeringHelp = "1 if the replica reports its status; otherwise its other metrics are absent."
)

var (
	answering = prometheus.NewDesc(answeringName, answeringHelp, nil, nil)
	descs     = describe(metrics)
)

func describe(list []metric) []*prometheus.Desc {
	all := make([]*prometheus.Desc, len(list))
	for i, m := range list {
		all[i] = prometheus.NewDesc(m.name, m.help, m.labels, nil)
	}
	return all
}

// Describe implements prometheus.Collector.
func (c collector) Describe(out chan<- *prometheus.Desc) {
	out <- answering
	for _, d := range descs {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	status, err := c.source.status()
	s := sample{Status: &status, machine: c.source.machine, desc: answering, kind: gauge, out: out}
	s.putIf(err == nil)
	if err != nil {
		return
	}
	for i, m := range metrics {
		s.desc, s.kind = descs[i], m.kind
		m.read(&s)
	}
}
