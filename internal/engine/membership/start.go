package membership

// Start decides how a replica starts an epoch. It is pure; the server and the simulator both carry out its plan.
//
// The invariant is that a replica never signs with a key in an epoch in which it has lost messages signed with that
// key. So a replica with a known loss is silent, and one whose directory leaves doubt asks its peers or is refused. The
// exceptions are the cases of accept below. docs/spec/reconfiguration.md has the resulting table.
func Start(s Situation) Plan {
	if r := s.CheckMarker(); r != NotRefused {
		return Plan{Refusal: r}
	}
	if s.Log != LogUntried && !s.CanRotate() {
		return Plan{Refusal: LogRequired}
	}
	d := decision{s: s}
	evidence := d.chooseEvidence()
	if d.Survey != NoSurvey || d.Refusal != NotRefused {
		return d.Plan
	}
	if evidence == accept && s.Moved {
		d.settle()
	}
	d.recordLosses()
	if d.chooseRole(); d.Role == Signs && d.Refusal == NotRefused {
		d.chooseCheck(evidence)
	}
	d.Blank, d.LegacyRule, d.tracked = d.s.blank(), s.OwnTransport, s.Tracked
	return d.Plan
}

// CheckMarker is the first step of Start. A caller may use it to refuse a directory before writing anything there.
func (s *Situation) CheckMarker() Refusal {
	switch {
	case !s.first() || s.Marker == NoMarker:
		return NotRefused
	case s.Marker == DurableMarker && s.Durable, s.Marker != DurableMarker && s.CanRotate():
		return NotRefused
	case s.Resets && s.NoPort:
		return CannotAwaitReset
	case s.Marker == DurableMarker:
		return WasDurable
	case s.Marker == DamagedMarker || s.Durable:
		return WasEphemeral
	case s.Resets || s.Chain > s.Marked: // it resigns, or starts an epoch in which it has signed nothing
		return NotRefused
	}
	return WasEphemeral
}

func (s *Situation) first() bool { return s.Previous.exit == noExit }

// used reports whether the replica has run in the directory with its current storage mode.
func (s *Situation) used() bool {
	return s.Marker == DurableMarker || s.Marker == EphemeralMarker && !s.Durable
}

// Begun reports whether the replica has started this epoch before. A durable one must then find its log.
func (s *Situation) Begun() bool { return s.used() && (s.Marked >= s.Epoch || s.Pledged) }

func (s *Situation) blank() bool { return !s.used() && !s.New }

func (s *Situation) lost() bool {
	return s.Rotation == RotationKeyless || s.Rotation == RotationPending
}

// decision is a plan in the making. s is the situation after the writes that the plan has so far.
type decision struct {
	Plan
	s Situation
}

// evidence is the means by which a start rules out state loss.
type evidence int

const (
	directoryOnly evidence = iota // the directory must be new, or the one in which the replica last ran
	askPeers
	accept // a doubtful directory is used without confirmation
)

func (d *decision) chooseEvidence() evidence {
	switch s := &d.s; {
	case !s.first():
		// The last remaining replica also asks if it did so before: its check then ends at once.
		if s.hasWitnesses() || s.Tracked && !s.NoPort && s.Previous.exit != missedUntracked {
			return askPeers
		}
	case s.canAsk() && !s.OwnTransport:
		return askPeers
	case !s.HasKey: // it cannot sign
	case s.Copied:
		return d.evidenceForCopy()
	case !s.blank():
		// The peers' client ports may be unreachable by design, so the replica waits only if a peer objects.
		if s.canAsk() && d.objects(SurveyHeard) {
			return askPeers
		}
	case !s.lost():
		return d.evidenceForBlank()
	}
	return directoryOnly
}

func (d *decision) evidenceForCopy() evidence {
	switch s := &d.s; {
	case s.Moved || !s.hasWitnesses(): // without witnesses the replica could otherwise never be moved
		return accept
	case s.NoPort:
		d.Refusal = CopyWithoutPort
	}
	return askPeers
}

func (d *decision) evidenceForBlank() evidence {
	switch s := &d.s; {
	case s.canAsk():
		return askPeers
	case s.Tracked && s.Alone:
		d.Refusal = BlankAlone
	case s.NoPort:
		d.Refusal = BlankWithoutPort
	default:
		d.Refusal = BlankUntracked
	}
	return directoryOnly
}

// objects reports whether a peer has objected in a survey, and requests the survey if there has been none.
func (d *decision) objects(survey Survey) bool {
	if d.s.Answer == NotSurveyed {
		d.Survey = survey
	}
	return d.s.Answer == Objection
}

func (d *decision) settle() {
	d.Settle, d.s.Copied = d.Settle || d.s.Copied, false
}

// recordLosses records the losses that this start has found.
func (d *decision) recordLosses() {
	s := &d.s
	record := func(c Cause, l Loss) {
		if !s.lost() || !s.Loss.Covers(l) {
			d.Record, d.Loss = c, l
			s.Rotation, s.Loss = RotationPending, l
		}
	}
	if s.first() && s.Marker != NoMarker && !s.used() || s.Rejoins() && s.Begun() {
		record(NoDurableRun, Loss{Epoch: s.Epoch})
	}
	if s.Log != LogUntried {
		record(LostLog, Loss{OnlyLog: true, Epoch: s.Epoch})
	}
	if !s.HasKey {
		record(LostKey, Loss{})
	}
}

func (d *decision) chooseRole() {
	s := &d.s
	switch {
	case s.Rotation == RotationGranted:
		d.FinishRotation, s.New = true, true
	case !s.lost():
	case s.lostEarlier(): // too few replicas may be left to certify a key, and none is needed
		d.Withdraw = true
	case s.Loss.OnlyLog && s.first() && s.Log == LogUntried: // its disk may be mounted now
		d.Withdraw = true
	case s.OwnTransport:
		d.Refusal = CannotRotate
	default:
		d.awaitKey()
	}
	if s.Resets && s.Begun() {
		d.Role = Silent
	}
}

// lostEarlier reports whether the recorded loss concerns only an epoch that has ended.
func (s *Situation) lostEarlier() bool {
	return s.lost() && s.Loss.Epoch != 0 && s.Loss.Epoch < s.Epoch
}

// awaitKey plans the start of a replica that needs a new key.
func (d *decision) awaitKey() {
	s := &d.s
	d.Role = Silent
	offersLog := s.Log == LogDamaged || s.Loss.Survivor && s.first() && s.Log == LogUntried
	if offersLog && s.HasKey {
		d.Role = Salvages
	}
	copied := s.first() && s.Copied
	// A copied key may have signed since. Any other must stay, because the peers may have certified it already.
	if d.Record == NoCause && (copied && !s.RecordedHere || s.Rotation == RotationKeyless) {
		d.Record, d.Loss = UnusableNewKey, s.Loss
	}
	// If the old key may be used again in a later epoch, the directory must still be checked as a copy there.
	if copied && s.Loss.Epoch == 0 && !s.Loss.OnlyLog {
		d.settle()
	}
}

// chooseCheck plans the start of a replica that signs.
func (d *decision) chooseCheck(e evidence) {
	s, from := &d.s, d.s.Previous.exit
	d.fresh = s.New || s.used() && !s.Copied
	// With the program's transport a marked directory is checked less strictly, so a new one is marked afterwards.
	d.unproven = s.blank() || s.OwnTransport && !s.used()
	d.restored = s.blank() || s.Copied
	// A cluster that allows resets accepts the loss of its state. An earlier loss has taken no vote of this epoch.
	d.needsLog = s.blank() && !s.Resets && !s.lostEarlier()
	doubtful := d.restored && e != accept
	if !s.first() {
		if from == missedUntracked {
			d.fresh, d.unproven = true, false
		}
		// This run may have marked the directory since, so only the handoff has its earlier condition.
		d.restored = s.Previous.restored && (from == missedUntracked || !s.New) // a new key makes the directory new
		d.fresh = d.fresh && !d.restored
		doubtful = from == unconfirmed
	}
	if s.lostEarlier() {
		if doubtful = true; s.hasWitnesses() {
			e = askPeers
		}
	}
	switch {
	case e != askPeers && doubtful:
		d.Refusal = CannotConfirm
	case e != askPeers:
	case doubtful || from == missedUntracked || s.first() && !s.used():
		d.withLog, d.withoutLog = FullCheck, FullCheck
	case s.first(): // an empty log may be from a start whose check did not finish
		d.withLog, d.withoutLog = BoundedCheck, FullCheck
	case from == missedEnd && s.Durable && s.canAsk():
		d.withLog, d.withoutLog = BoundedCheck, BoundedCheck
	}
	d.MarkEarly = d.withLog != FullCheck || !d.unproven && !s.Copied
}
