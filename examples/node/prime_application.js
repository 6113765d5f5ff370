#!/usr/bin/env node
// The application of a Prime replica: accounts in memory. It uses only the standard library.
//
//     prime_application.js demo/r1/app.sock
//
// The update {"to": "alice", "amount": 5} returns the new balance, and the query {"of": "alice"} reads it. The program
// stores nothing: at each start, the replica sends it the newest snapshot and the later records.
// docs/spec/application-socket.md describes the protocol.
"use strict";

const { once } = require("node:events");
const fs = require("node:fs");
const net = require("node:net");
const { dirname, isAbsolute, join, resolve } = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");

const [ATTACH, RESULTS, DATA, RESTORED, ANSWER] = [1, 2, 3, 4, 7];
const [RECORDS, REFUSED, SNAPSHOT, MORE, ENOUGH, RESTORE, RESTORE_DATA, QUERY] = [66, 67, 68, 69, 70, 71, 72, 77];
const CHUNK = 1 << 20; // bytes of a snapshot, or of results, that are sent at once
const TOO_LARGE = (1 << 20) + 1; // bytes of a result or answer that the replica discards; more need not be sent
const LONGEST = 500; // bytes of a payload; the parser's own limits differ between machines
const EMPTY = Buffer.alloc(0);

/** The state. Equal records must lead to equal results and equal snapshots at every replica. */
class Accounts {
  /** @type {Map<string, number>} */
  balances = new Map();

  /** Returns the answer, or null if the payload is not a query. It changes nothing. @param {Buffer} payload */
  query(payload) {
    const { of } = parse(payload);
    return typeof of === "string" ? Buffer.from(String(this.balances.get(of) ?? 0)) : null;
  }

  /** Returns the result of an update. It must not throw, because every replica gets it. @param {Buffer} payload */
  apply(payload) {
    const answer = this.query(payload);
    if (answer !== null) return answer; // a query that was ordered has the same result
    const { to, amount } = parse(payload);
    const balance = Number.isSafeInteger(amount) ? (this.balances.get(to) ?? 0) + amount : NaN;
    if (typeof to !== "string" || !Number.isSafeInteger(balance)) {
      return Buffer.from("not an update of this application");
    }
    this.balances.set(to, balance);
    return Buffer.from(String(balance));
  }

  snapshot() {
    return Buffer.from(JSON.stringify([...this.balances])); // a Map keeps the order of insertion
  }

  /** @param {Buffer} snapshot */
  restore(snapshot) {
    this.balances = new Map(JSON.parse(String(snapshot)));
  }
}

/** Returns the fields of a payload, or none if it is not a JSON object. @param {Buffer} payload */
function parse(payload) {
  try {
    return payload.length <= LONGEST ? { ...JSON.parse(String(payload)) } : {};
  } catch {
    return {};
  }
}

/** @param {number} value */
function uint32(value) {
  const bytes = Buffer.alloc(4);
  bytes.writeUInt32LE(value);
  return bytes;
}

/**
 * Follows a link to the socket, but only into a directory where no other user can have created one.
 * @param {string} path
 */
function follow(path) {
  if (!fs.lstatSync(path).isSymbolicLink()) return path;
  const owner = fs.statSync(dirname(path)).uid;
  const target = resolve(fs.realpathSync(dirname(path)), fs.readlinkSync(path));
  const info = fs.lstatSync(dirname(target));
  if (!info.isDirectory() || (info.mode & 0o777) !== 0o700 || ![owner, process.geteuid(), 0].includes(info.uid)) {
    throw new Error(
      `cannot follow ${path}: ${dirname(target)} must be a directory with mode 0700 that belongs to user ${owner}; ` +
        "remove it, and restart the replica",
    );
  }
  return follow(target);
}

/** Another user may control a socket. */
class UnsafeSocket extends Error {}

/** Throws if another user could replace the socket, or a directory or link on the way to it. @param {string} path */
function checkPath(path) {
  const user = process.geteuid?.() ?? 0;
  const owner = fs.statSync(dirname(path)).uid;
  if (![0, user || owner].includes(fs.statSync(path).uid)) {
    throw new UnsafeSocket(`another user serves ${path}; remove it, or run as that user`);
  }
  const names = (isAbsolute(path) ? path : `${process.cwd()}/${path}`).split("/");
  for (let at = "/"; names.length > 0; ) {
    const step = join(at, names.shift() ?? "");
    const [above, entry] = [fs.lstatSync(at), fs.lstatSync(step)];
    const volume = above.uid === 0 && above.dev !== fs.lstatSync(dirname(at)).dev; // Kubernetes gives volumes mode 0777
    const exposed = (above.mode & 0o1002) === 0o0002 && !volume; // all users can write, and it is not sticky
    if (exposed || ![0, fs.statSync("/").uid, user, owner].includes(entry.uid)) {
      throw new UnsafeSocket(
        `another user could replace ${step}, and thus the socket ${path}; ` +
          "use a directory whose ancestors only you and root can change",
      );
    }
    if (entry.isSymbolicLink()) {
      const target = fs.readlinkSync(step);
      names.unshift(...target.split("/"));
      if (isAbsolute(target)) at = "/";
    } else {
      at = step;
    }
  }
}

/** Waits until the replica listens. @param {string} path */
async function connect(path) {
  for (;;) {
    try {
      const target = follow(path);
      checkPath(path);
      const socket = net.connect(target);
      await once(socket, "connect");
      return socket;
    } catch (error) {
      if (error.code !== "ENOENT" && error.code !== "ECONNREFUSED") throw error;
      console.error(`waiting for the replica at ${path}`);
      await sleep(1000);
    }
  }
}

/** Yields the frames that the replica sends. @param {net.Socket} socket */
async function* frames(socket) {
  let pending = EMPTY;
  for await (const bytes of socket) {
    pending = Buffer.concat([pending, bytes]);
    while (pending.length >= 4 && pending.length >= 4 + pending.readUInt32LE(0)) {
      const end = 4 + pending.readUInt32LE(0);
      yield { kind: pending[4], body: pending.subarray(5, end) };
      pending = pending.subarray(end);
    }
  }
  throw new Error("the replica has closed the connection");
}

/**
 * Applies a Records frame and yields Results frames, so that large results do not pile up in memory.
 * @param {Accounts} state @param {Buffer} body
 */
function* deliver(state, body) {
  for (let record = body.subarray(4); record.length > 0; ) {
    const first = record.subarray(4, 16); // its position
    const parts = [];
    for (let size = 0; record.length > 0 && size < CHUNK; ) {
      const client = record.subarray(21, 53); // zero unless the record is an update
      const end = 73 + record.readUInt32LE(69);
      const isUpdate = client.some((byte) => byte !== 0);
      const result = isUpdate ? state.apply(record.subarray(73, end)).subarray(0, TOO_LARGE) : EMPTY;
      parts.push(uint32(result.length), result);
      size += result.length;
      record = record.subarray(end);
    }
    yield Buffer.concat([first, uint32(parts.length / 2), ...parts]);
  }
}

/** Serves the replica until the connection ends. @param {string} path @param {Accounts} state */
async function serve(path, state) {
  const socket = await connect(path);
  /** @param {number} kind @param {Buffer[]} parts */
  const send = (kind, ...parts) => {
    const frame = Buffer.concat([Buffer.of(kind), ...parts]);
    return new Promise((written) => socket.write(Buffer.concat([uint32(frame.length), frame]), written));
  };
  const anyCluster = Buffer.alloc(32);
  const epoch = uint32(0); // an application that stores its state reports the epoch of its last record
  const emptyState = Buffer.concat([Buffer.of(1), Buffer.alloc(12)]);
  const [snapshots, noVersions, queries] = [Buffer.of(1), uint32(0), Buffer.of(1)];
  const greeting = Buffer.concat([Buffer.from("prime-app"), Buffer.of(2, 0)]);
  send(ATTACH, greeting, anyCluster, epoch, emptyState, snapshots, noVersions, queries);

  let unsent = EMPTY;
  let position = EMPTY;
  const received = [];
  for await (const { kind, body } of frames(socket)) {
    if (kind === RECORDS) {
      for (const results of deliver(state, body)) await send(RESULTS, results);
    } else if (kind === QUERY) {
      const answer = state.query(body);
      send(ANSWER, Buffer.of(answer === null ? 1 : 0), (answer ?? EMPTY).subarray(0, TOO_LARGE));
    } else if (kind === SNAPSHOT) {
      unsent = state.snapshot();
    } else if (kind === MORE) {
      send(DATA, Buffer.of(unsent.length <= CHUNK ? 1 : 0), unsent.subarray(0, CHUNK));
      unsent = unsent.subarray(CHUNK);
    } else if (kind === ENOUGH) {
      unsent = EMPTY;
    } else if (kind === RESTORE) {
      position = body;
      received.length = 0;
    } else if (kind === RESTORE_DATA) {
      received.push(body.subarray(1));
      if (body[0] === 1) {
        state.restore(Buffer.concat(received.splice(0)));
        send(RESTORED, Buffer.of(0), position);
      }
    } else if (kind === REFUSED) {
      throw new Error(String(body.subarray(13)));
    }
  }
}

if (process.argv.length !== 3) {
  console.error("usage: prime_application.js SOCKET");
  process.exit(1);
}
serve(process.argv[2], new Accounts()).catch((error) => {
  console.error(`prime_application.js: ${error.message}`);
  process.exit(1);
});
