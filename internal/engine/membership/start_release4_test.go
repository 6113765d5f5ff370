package membership

// release4 records the decisions of release 4. It is a transcription of that release's server, with one method for each
// function there, and with variables in place of files. Do not change it to follow Start.
type release4 struct {
	Situation
	heir, heirDoubt, heirLate bool
	used, wasEphemeral        bool
	check                     evidence
	out                       effects
}

// effects are the observable results of a start.
type effects struct {
	Survey                      Survey
	Refusal                     Refusal
	NewKey                      bool
	Loss                        Loss
	Settled, Finished, Withdrew bool
	Role                        Role
	Blank, MarkedEarly          bool
	Asks, New, SaidNothing      bool // the full check and its input
	Restored                    bool
}

func startRelease4(s Situation, emptyLog bool) effects {
	from := s.Previous.exit
	r := release4{Situation: s, heir: from != noExit, heirDoubt: from == unconfirmed, heirLate: from == missedUntracked}
	if r.heir {
		r.used = s.Marker == DurableMarker || s.Marker == EphemeralMarker && !s.Durable
		if s.Tracked && !s.NoPort && !r.heirLate { // chosen when the process started
			r.check = askPeers
		}
	} else if r.open(); r.out.Refusal != NotRefused || r.out.Survey != NoSurvey {
		return effects{Survey: r.out.Survey, Refusal: r.out.Refusal}
	}
	if r.begin(emptyLog); r.out.Refusal != NotRefused {
		return effects{Refusal: r.out.Refusal, NewKey: r.out.NewKey, Loss: r.out.Loss}
	}
	return r.out
}

func (r *release4) witnesses() bool { return r.Tracked && !r.Alone }
func (r *release4) asks() bool      { return !r.NoPort && r.witnesses() }
func (r *release4) renews() bool    { return r.asks() && !r.OwnTransport && r.Durable }
func (r *release4) pending() bool   { return r.Rotation == RotationPending }

func (r *release4) open() {
	if r.out.Refusal = r.lock(); r.out.Refusal != NotRefused {
		return
	}
	if r.wasEphemeral {
		r.noteLoss(Loss{Epoch: r.Epoch})
	}
	if r.Log != LogUntried { // noteLostLog
		if !r.renews() {
			r.out.Refusal = LogRequired
			return
		}
		r.noteLoss(Loss{OnlyLog: true, Epoch: r.Epoch})
	}
	r.check, r.out.Refusal = r.chooseStateCheck()
	if r.Moved && r.check == accept && r.Copied { // consumeMoved
		r.Copied, r.out.Settled = false, true
	}
}

func (r *release4) lock() Refusal {
	if r.Marker == NoMarker || r.Marker == DurableMarker && r.Durable {
		r.used = r.Marker != NoMarker
		return NotRefused
	}
	refusal := WasEphemeral
	if r.Marker == DurableMarker {
		refusal = WasDurable
	}
	switch {
	case r.renews():
		r.wasEphemeral = true
		return NotRefused
	case r.Resets && !r.NoPort:
		r.used = r.Marker == EphemeralMarker
	case r.Resets:
		return CannotAwaitReset
	case !r.Durable: // lockForLaterEpoch
		r.used = r.Marker == EphemeralMarker && r.Chain > 0 && r.Chain > r.Marked
	}
	if r.used {
		return NotRefused
	}
	return refusal
}

func (r *release4) noteLoss(l Loss) {
	if r.pending() && (l.OnlyLog || !r.Loss.OnlyLog) && (r.Loss.Epoch == 0 || r.Loss.Epoch == l.Epoch) {
		return
	}
	r.Rotation, r.Loss, r.out.NewKey, r.out.Loss = RotationPending, l, true, l
}

func (r *release4) survey(kind Survey) bool {
	if r.Answer == NotSurveyed {
		r.out.Survey = kind
	}
	return r.Answer == Objection
}

func (r *release4) chooseStateCheck() (evidence, Refusal) {
	switch {
	case r.asks() && !r.OwnTransport:
		return askPeers, NotRefused
	case !r.HasKey:
		return directoryOnly, NotRefused
	case r.Copied && (r.Moved || !r.witnesses()):
		return accept, NotRefused
	case r.Copied && r.asks():
		return askPeers, NotRefused
	case r.Copied:
		return directoryOnly, CopyWithoutPort
	case (r.used || r.New) && r.asks() && r.survey(SurveyHeard):
		return askPeers, NotRefused
	case r.used || r.New, r.pending():
		return directoryOnly, NotRefused
	case r.asks():
		return askPeers, NotRefused
	case r.Tracked && r.Alone:
		return directoryOnly, BlankAlone
	case r.NoPort:
		return directoryOnly, BlankWithoutPort
	case r.Answer == Objection: // a peer has executed updates
		return directoryOnly, BlankUntracked
	}
	return accept, NotRefused
}

func (r *release4) remembers() (silent, afresh bool) {
	if !r.HasKey {
		r.noteLoss(Loss{})
	}
	switch {
	case !r.pending():
		r.out.Finished = r.Rotation == RotationGranted
		r.New = r.New || r.out.Finished
		return false, false
	case r.Loss.Epoch != 0 && r.Epoch > r.Loss.Epoch && r.HasKey:
		r.out.Withdrew = true
		return false, true
	case r.Loss.OnlyLog && !r.heir && r.Log == LogUntried:
		r.out.Withdrew = true
		return false, false
	case r.OwnTransport:
		r.out.Refusal = CannotRotate
	case !r.heir && r.Copied: // rekeyAgain
		if !r.RecordedHere { // always: release 4 could not tell
			r.out.NewKey, r.out.Loss = true, r.Loss
		}
		if !r.Loss.OnlyLog && r.Loss.Epoch == 0 {
			r.Copied, r.out.Settled = false, true
		}
	}
	return true, false
}

func (r *release4) begin(emptyLog bool) {
	silent, afresh := r.remembers()
	blank := !r.used && !r.New
	r.out.Blank = blank
	if silent || r.Resets && r.used && r.Epoch <= r.Marked {
		if r.out.Role = Silent; silent && !r.heir && r.Log == LogDamaged && r.HasKey {
			r.out.Role = Salvages
		}
		return
	}
	vouch := r.check == askPeers || (afresh || r.heir) && r.witnesses()
	doubtful := r.check != accept && (blank || r.Copied) // checkVouch
	if r.heir {
		doubtful = r.heirDoubt
	}
	if !vouch && (doubtful || afresh) {
		r.out.Refusal = CannotConfirm
		return
	}
	fresh := r.New || r.used && !r.Copied // remember
	unproven := blank || r.OwnTransport && !r.used
	if r.heirLate {
		fresh, unproven = true, false
	}
	r.out.Restored = blank || r.Copied
	if r.heir {
		r.out.Restored = r.Previous.restored && (r.heirLate || r.heirDoubt && !r.New)
		fresh = fresh && !r.out.Restored
	}
	r.out.MarkedEarly = true
	if vouch && (afresh || r.heirLate || !r.heir && (!r.used || r.Copied || emptyLog) || r.heirDoubt) {
		r.out.MarkedEarly = !unproven && !r.Copied
		r.out.Asks, r.out.New, r.out.SaidNothing = true, fresh, unproven
	}
}
