// Package router decides to which replicas the Go client sends an update, and when. One replica suffices to introduce
// an update, and every further copy adds load, but that replica may be faulty. The router therefore sends an update to
// one replica, measures the latency, and turns to others if the update is refused or late. Its decisions affect only
// latency and load: package outcome verifies the results. See docs/spec/client-protocol.md.
//
// Start at [Router.Send], then read [Router.Tick] and [Router.Finish]. The router reads no clock and does no I/O: it is
// given the time, and queues frames on a [Link]. The client serializes all calls, except where [Probe] says otherwise.
//
// # Home and the current replica
//
// Home is the first link. The client derives it from its configuration or its key, which spreads clients over the
// replicas, and only a reconfiguration can change it. The current replica is the one that gets new updates. It starts
// as home, is stored in a [choice.Ranking], and changes for exactly these reasons:
//
//  1. Its link is not ready when it is needed. The next ready replica takes over. A preferred home that was replaced in
//     this way returns as soon as it is ready ([Router.Current]). If it is replaced within 30 s of its previous such
//     return, it does not return by this rule at all, even after the 30 s.
//  2. It misses an update that measures it (see below): the update times out, is executed only after a refusal, a retry
//     or an early copy, or is canceled after the retry interval while home is protected (homeProtected). The
//     move happens when the update ends, not when the copy is sent. [Router.Finish] has the exact rule. Prompt refusals
//     in an overloaded cluster and overflows of one queue do not count (judgeRefusal), nor does an early copy after
//     such an overflow. Between sites, home may be late for a limited time (excuseHome).
//  3. Another replica wins a trial, in which it gets a few updates for comparison (chooseFirst). It must be clearly
//     faster several times. A preferred home wins with one update that takes at most 1.5 times the usual latency, and
//     this is how a client normally returns home. [choice.Ranking] schedules and scores the trials. If the program
//     has set its own retry interval, only home gets trials.
//  4. f+1 replicas become overloaded ([Router.ReturnHome]), or a reconfiguration changes the replicas' addresses or
//     their order ([Router.Reset]). Home then becomes current, and all measurements are discarded.
//
// Home is preferred under [choice.PreferHome], the usual policy. Under [choice.Fastest], home has no advantage in 1 to
// 3, and a small but steady lead wins a trial. A client uses Fastest if it sets Quiet but not Home.
//
// # Spreading
//
// Between sites, a client that needs more than one replica's rate also sends updates to other replicas, while home
// stays current (spread.go). Such an update is unmeasured, and gets no early copy. If it needs another replica, that is
// home. While the client alone saturates home and can spread, no other replica gets a trial.
//
// # States of an update
//
// An update measures at most one replica. Its [Route] is in one of four states:
//
//	state         becomes       when
//	unmeasured    measuring     it is first sent, unless it is urgent, a repeat, or has Via (chooseFirst)
//	unmeasured    trialPending  likewise, if a replica on trial is to get a copy
//	trialPending  measuring     that copy is sent (sendTrialCopy)
//	trialPending  unmeasured    that copy is due, but not allowed
//	any measured  missed        it is refused, retried or copied early, with the exceptions of reason 2 (markMissed)
//	any           unmeasured    an overload or a reconfiguration invalidates the measurement (StopMeasuring)
//
// An update has two timers. The retry timer always sends it to another replica, and so gives the latency bound. The
// copy timer follows the observed latency and usually fires much earlier, but its early copies are rationed (copy.go).
//
// # Invariants
//
//   - Retries visit the replicas in link order. No replica gets a second turn, even by reconnecting, while a ready one
//     has not had its first.
//   - A replica cannot cause a copy by refusing an update that it was not sent.
//   - Early copies that add load are limited to copyBurst, plus one for every copyCost executed updates, and two in
//     each retry interval while new updates arrive. None is sent during an overload.
//   - Spreading adds no copies, and no replica can make a client within the published load spread.
package router
