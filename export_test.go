package prime

import "time"

// RenewedOften is for tests: the replica lets others be renewed as often as they like.
func RenewedOften() Option { return func(o *options) { o.Renewals = time.Nanosecond } }

// Number is for tests: the replica's next updates are numbered as if its clock had shown that when it started.
func (r *Replica) Number(from time.Time) { r.running.Own().NumberFrom(from) }

// PatientSurvey lets Open wait so long for its one round of answers that a slow machine misses none.
func PatientSurvey() Option { return func(o *options) { o.Survey = time.Minute } }
