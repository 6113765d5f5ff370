package config

import "bytes"

// EncodeSigned returns c as the cluster.toml that a signed reconfiguration contains. Unlike that of Encode, its layout
// and comments never change: the digest of a reconfiguration covers this text, and replicas and operators
// build the documents of a reset or a restore independently, possibly with different releases.
func (c Cluster) EncodeSigned() []byte {
	b := bytes.NewBufferString(signedHeading)
	table := ""
	for _, s := range clusterSettings {
		if table == "" && s.table != "" {
			c.writeRights(b)
		}
		writeTable(b, &table, s.table)
		s.doc = signedComments[s.path()]
		writeSetting(b, &c, s, false)
	}
	return c.finish(b)
}

// The texts below are those of release 3, and are hashed. Do not edit them.

const signedHeading = "# The configuration that all replicas of this cluster share. This file is the same at every " +
	"replica: those whose copies\n# differ in anything but addresses refuse to talk to each other.\n" +
	"# Check it with: prime config check --dir DIR\n"

var signedComments = map[string]string{
	"name":  "What people call this cluster.",
	"id":    "Random; signatures of one cluster mean nothing in another.",
	"epoch": "Number of this configuration of the cluster, from 1.",
	"rules": "Which version of the protocol the replicas follow; without it, that of release" +
		" 1.",
	"survivors": "The checkpoint from which survivors of the epoch before went on; prime change " +
		"writes it.",
	"application_version": "Which version of its behaviour the application has, if it knows several.",
	"reset": "Whether ephemeral replicas that have all stopped begin anew, without any " +
		"state:\n\"forbidden\", \"operator\" (when one says so) or \"automatic\".",
	"f": "How many replicas may be compromised. There are n = 3f + 2k + 1 replicas.",
	"k": "How many more may be crashed, cut off or recovering at the same time.",
	"auth": "Who vouches for an update: \"replica\", the one that introduces it, or \"client\"," +
		" whose signature\nevery replica verifies.",
	"replicas_submit": "Whether replicas may submit updates under their own keys. With false,\nauth = " +
		"\"client\" and a list of clients, no replica can make up an update. Needs rules " +
		"4 or later.",
	"verification": "The rule by which every replica decides whether a signature is valid. This " +
		"version has one.",
	"proof": "What challenges a new leader: \"list\", a list of the replicas' signatures, or " +
		"\"bls\", one threshold signature,\nfor which every replica has a key share " +
		"(share.key in its folder). Shares stay when replicas get new keys:\nwhere " +
		"replicas are cleaned, use \"list\".",
	"limits.update_bytes":    "Largest update; at most 1MiB.",
	"limits.request_bytes":   "Most payload batched into one request; at least update_bytes.",
	"limits.request_updates": "Most updates batched into one request.",
	"limits.in_flight":       "Requests that a replica may have introduced and not yet executed.",
	"limits.sessions":        "Client sessions remembered, in shares of the replicas that introduced them.",
	"limits.session_window": "Sequence numbers that a session may have under way. This version has one " +
		"choice.",
	"limits.ordinal_window": "Ordinals that may be proposed and not yet executed.",
	"limits.history": "Executed ordinals kept for replicas that are behind, if their bytes allow it " +
		"(queues.history_bytes); at least ordinal_window.",
	"limits.checkpoint_ordinals": "Executed ordinals after which a checkpoint is made, if not before; at least " +
		"ordinal_window. One is made every hour in any case.\n0, and checkpoint_bytes 0:" +
		" never.",
	"limits.checkpoint_bytes": "Bytes of executed requests after which a checkpoint is made, if not before; at" +
		" least 1MiB. 0: not for that reason.",
	"limits.recon": "Replicas send parts of a request to those who lack it, before they ask; false:" +
		" they ask for all of it.",
	"limits.named_bytes": "Bytes of requests that a proposal may bring, from rules 4 on; 0: " +
		"384KiB/(n-1),\nat most 128KiB. Links should carry n-1 times as much within a " +
		"few milliseconds.",
}
