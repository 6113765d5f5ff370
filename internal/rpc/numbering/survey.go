package numbering

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/choice"
)

// surveyPeriods is the longest duration of a survey, in retry intervals. A replica takes up to a second to answer.
const surveyPeriods = 5

// survey asks the replicas above which number they accept updates. A client needs one when they refuse its numbers,
// because its clock is wrong, or was wrong in an earlier process.
//
// The client calls BeginSurvey, asks each replica for which AwaitsAnswer holds, and passes the answers to NoteAnswer.
// It calls EndSurvey when the survey is complete or has expired.
type survey struct {
	answers  map[group.ID]uint64 // 0 if the replica does not know
	deadline time.Time
}

// known returns the answers other than 0, in ascending order.
func (v *survey) known() (numbers []uint64) {
	for _, number := range v.answers {
		if number > 0 {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// Surveying reports whether a survey is open.
func (s *Source) Surveying() bool { return s.survey != nil }

// BeginSurvey opens a survey. None may be open.
func (s *Source) BeginSurvey(now time.Time) {
	s.survey = &survey{answers: map[group.ID]uint64{}, deadline: now.Add(surveyPeriods * s.cfg.Retry)}
}

// AwaitsAnswer reports whether a survey is open, and lacks the answer of this replica.
func (s *Source) AwaitsAnswer(from group.ID) bool {
	if s.survey == nil {
		return false
	}
	_, answered := s.survey.answers[from]
	return !answered
}

// DiscardAnswers is called after a reconfiguration, because other replicas may have the IDs now.
func (s *Source) DiscardAnswers() {
	if s.survey != nil {
		clear(s.survey.answers)
	}
}

// NoteAnswer records a replica's answer if a survey is open, and reports whether the survey is now complete.
func (s *Source) NoteAnswer(from group.ID, number uint64, now time.Time) (complete bool) {
	v := s.survey
	if v == nil {
		return false
	}
	v.answers[from] = number
	if len(v.known()) > 2*s.cfg.F || len(v.answers) == s.cfg.N {
		return true
	}
	if soon := now.Add(choice.MaxDelay); len(v.answers) >= s.cfg.N-s.cfg.Spare && soon.Before(v.deadline) {
		v.deadline = soon // the others may never answer
	}
	return false
}

// SurveyExpired reports whether a survey is open, and has reached its deadline.
func (s *Source) SurveyExpired(now time.Time) bool {
	return s.survey != nil && !now.Before(s.survey.deadline)
}

// EndSurvey closes the open survey, and continues with numbers that the replicas accept. refused has the numbers that
// they have refused meanwhile. Only such a refusal can move the counter back.
//
// The (f+1)-th highest of 2f+1 answers lies between those of correct replicas. With fewer answers, the counter
// continues at the local clock, as after a restart.
func (s *Source) EndSurvey(refused []uint64, clock time.Time) {
	known := s.survey.known()
	s.survey = nil
	if len(known) <= 2*s.cfg.F {
		s.counter.Reach(micros(clock))
		return
	}
	accepted := known[len(known)-(s.cfg.F+1)]
	if len(refused) == 0 {
		s.counter.Reach(accepted)
		s.blocks.surveyed = accepted
	}
	for _, seq := range refused {
		s.counter.Follow(seq, accepted)
	}
}
