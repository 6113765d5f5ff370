#!/usr/bin/env node
// A client of prime proxy. It uses only the standard library; see docs/develop/other-languages.md.
//
//     proxy_client.js submit|query|watch SOCKET...
//
// sends each line of its standard input, and prints the result or the error. watch keeps printing the answer to the
// first line whenever that changes.
"use strict";

const fs = require("node:fs");
const http = require("node:http");
const { dirname, isAbsolute, join } = require("node:path");
const readline = require("node:readline");
const { buffer } = require("node:stream/consumers");
const { setTimeout: sleep } = require("node:timers/promises");

const TEMPORARY = [429, 503, 504];
const WATCH_INTERVAL_MS = 50; // between unchanged answers; in a busy cluster, unrelated updates end every wait
const WAITING_QUERY = "/v1/queries?after=";
const agent = new http.Agent({ keepAlive: true });
const pools = new Map(); // clients with the same sockets share one queue, which keeps a burst within the proxy's limits
const silent = new Map(); // for each socket whose last request got no response: whether a probe is in progress

/** A failed request. executed is "yes", "no" or "unknown"; after "unknown", submit again with ticket. */
class PrimeError extends Error {
  /** @param {{error: string, executed: string, message: string}} fields @param {string} ticket */
  constructor({ error, executed, message }, ticket) {
    super(`${error} (executed: ${executed}): ${message}`);
    this.code = error;
    this.executed = executed;
    this.ticket = ticket;
  }
}

/**
 * The body of a response, and its position in the cluster's history. A ticket has the position 0, 0.
 * @typedef {{value: Buffer, epoch: number, ordinal: number}} Answer
 */

/** Uses the Unix sockets of one or more proxies that have the same key. */
class Client {
  /**
   * The ticket and the update each have timeoutMs, including their wait behind 256 requests in progress. The deadline
   * is checked between rounds of attempts, and a round takes up to 40 seconds per proxy.
   * @param {string[]} sockets
   */
  constructor(sockets, timeoutMs = 300_000) {
    this.pool = pools.get(String(sockets)) ?? { sockets: [...sockets], permits: 256, queue: [] };
    pools.set(String(sockets), this.pool);
    this.timeoutMs = timeoutMs;
  }

  /**
   * Returns a ticket. A caller that must survive its own crash stores it with the payload, before submit.
   * @param {string | Buffer} payload
   */
  async ticket(payload) {
    return String((await this.#repeat("POST", "/v1/tickets", payload)).value);
  }

  /** Executes an update once, and returns its result. @param {string | Buffer} payload */
  submit(payload, ticket = "") {
    return this.#submit(payload, ticket);
  }

  /**
   * Executes an update once, and returns its receipt for prime verify. The proxy needs --receipts.
   * @param {string | Buffer} payload
   */
  submitReceipt(payload, { ticket = "", withPayload = false } = {}) {
    return this.#submit(payload, ticket, receiptParameters(withPayload));
  }

  /** Returns a linearizable answer. @param {string | Buffer} payload */
  async query(payload) {
    return (await this.read(payload)).value;
  }

  /**
   * Returns a receipt that proves the answer to a query. The proxy needs --receipts.
   * @param {string | Buffer} payload
   */
  async queryReceipt(payload, { withPayload = false } = {}) {
    return (await this.#repeat("POST", `/v1/queries${receiptParameters(withPayload)}`, payload)).value;
  }

  /**
   * Returns a linearizable answer and its ordinal. With after, it first waits up to 20 seconds for a later ordinal.
   * @param {string | Buffer} payload @param {{after?: number, signal?: AbortSignal}} options
   */
  read(payload, { after, signal } = {}) {
    const path = after === undefined ? "/v1/queries" : WAITING_QUERY + encodeURIComponent(after);
    return this.#repeat("POST", path, payload, { signal });
  }

  /**
   * Yields the answer to a query, and then each one that differs. One answer can cover several updates.
   *
   * To get every event, pass a function that puts a cursor into the payload. It is called before each request. A
   * changed payload is sent at once, because its next page may already exist. The signal ends a wait, with an error.
   * @param {string | Buffer | (() => string | Buffer)} payload @param {{signal?: AbortSignal}} options
   * @returns {AsyncGenerator<Answer>}
   */
  async *watch(payload, { signal } = {}) {
    let asked = Buffer.alloc(0);
    /** @type {Answer | undefined} */
    let last;
    for (;;) {
      const query = Buffer.from(checkPayload(typeof payload === "function" ? payload() : payload));
      const begun = performance.now();
      const after = asked.equals(query) ? last?.ordinal : undefined;
      const answer = await this.read(query, { after, signal });
      const unchanged = last?.value.equals(answer.value);
      [asked, last] = [query, answer];
      if (after === undefined || !unchanged) yield answer;
      const pause = begun + WATCH_INTERVAL_MS - performance.now();
      if (unchanged && pause > 0) await sleep(pause, undefined, { signal });
    }
  }

  /** @param {string | Buffer} payload @param {string} ticket */
  async #submit(payload, ticket, parameters = "") {
    ticket ||= await this.ticket(payload);
    return (await this.#repeat("PUT", `/v1/updates/${ticket}${parameters}`, payload, { ticket })).value;
  }

  /**
   * Tries the proxies in turn, until one gives a final response or the timeout has passed. A query that waits for an
   * ordinal takes no permit and is no probe, because it would hold up the other requests.
   * @param {string} method @param {string} path @param {string | Buffer} payload
   * @param {{ticket?: string, signal?: AbortSignal}} options @returns {Promise<Answer>}
   */
  async #repeat(method, path, payload, { ticket = "", signal } = {}) {
    checkPayload(payload);
    const waits = path.startsWith(WAITING_QUERY);
    if (/[^\w-]/.test(ticket)) throw new TypeError(`malformed ticket: ${JSON.stringify(ticket)}`);
    const deadline = performance.now() + this.timeoutMs;
    const { pool } = this;
    const noResponse = { error: "no-response", executed: ticket ? "unknown" : "no" };
    let error = new PrimeError({ ...noResponse, message: "timed out while waiting for a proxy" }, ticket);
    for (;;) {
      try {
        if (!waits && --pool.permits < 0) {
          await new Promise((resolve) => pool.queue.push(resolve));
          if (performance.now() > deadline) throw error;
        }
        for (const socketPath of pool.sockets) {
          if (silent.get(socketPath)) continue; // a frozen proxy must not take all permits again
          const isProbe = !waits && silent.has(socketPath);
          if (isProbe) silent.set(socketPath, true);
          const response = await exchange({ socketPath, method, path, signal }, payload).catch((cause) => {
            if (isProbe) silent.set(socketPath, false);
            signal?.throwIfAborted();
            if (!silent.has(socketPath)) silent.set(socketPath, false);
            if (cause instanceof UnsafeSocket) {
              throw new PrimeError({ ...noResponse, error: "unsafe-socket", message: cause.message }, ticket);
            }
            error = new PrimeError({ ...noResponse, message: String(cause) }, ticket);
          });
          if (response) {
            silent.delete(socketPath);
            if (response.status === 200) return response.answer;
            error = new PrimeError(JSON.parse(String(response.answer.value)), ticket);
            if (!TEMPORARY.includes(response.status)) throw error;
          }
          pool.sockets = [...pool.sockets.filter((other) => other !== socketPath), socketPath]; // try it last
        }
      } finally {
        if (!waits) {
          pool.permits++;
          pool.queue.shift()?.();
        }
      }
      if (performance.now() > deadline) throw error;
      await sleep(200, undefined, { signal });
    }
  }
}

/** @param {string | Buffer} payload */
function checkPayload(payload) {
  if (typeof payload === "string" || payload instanceof Uint8Array) return payload;
  throw new TypeError("the payload must be a string or a Buffer");
}

/** @param {boolean} withPayload */
function receiptParameters(withPayload) {
  return withPayload ? "?receipt=true&with_payload=true" : "?receipt=true";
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

/**
 * Sends one request.
 * @param {http.RequestOptions & {socketPath: string}} options @param {string | Buffer} payload
 * @returns {Promise<{status: number, answer: Answer}>}
 */
async function exchange(options, payload) {
  checkPath(options.socketPath);
  const request = http.request({ ...options, agent });
  const seconds = options.path?.startsWith(WAITING_QUERY) ? 60 : 40; // a working proxy responds 10 seconds earlier
  const timer = setTimeout(() => request.destroy(new Error(`no response within ${seconds} seconds`)), seconds * 1000);
  try {
    const response = await new Promise((resolve, reject) => {
      request.on("response", resolve).on("error", reject).end(payload);
    });
    const body = await buffer(response);
    if (response.statusCode >= 500 && !body.includes('"executed":')) {
      throw new Error(`status ${response.statusCode} from a load balancer or another intermediary`);
    }
    const [epoch, ordinal] = ["prime-epoch", "prime-ordinal"].map((name) => Number(response.headers[name] ?? 0));
    return { status: response.statusCode, answer: { value: body, epoch, ordinal } };
  } finally {
    clearTimeout(timer);
  }
}

async function main() {
  const [command, ...sockets] = process.argv.slice(2);
  if (sockets.length === 0 || !["submit", "query", "watch"].includes(command)) {
    console.error("usage: proxy_client.js submit|query|watch SOCKET... < PAYLOADS");
    process.exit(1);
  }
  if (!sockets.some(fs.existsSync)) console.error(`waiting for a proxy at ${sockets[0]}`);
  const client = new Client(sockets);
  for await (const line of readline.createInterface({ input: process.stdin, crlfDelay: Infinity })) {
    try {
      if (command === "watch") {
        for await (const answer of client.watch(line)) console.log(String(answer.value));
      } else {
        console.log(String(await client[command](line)));
      }
    } catch (error) {
      if (!(error instanceof PrimeError)) throw error;
      console.error(error.message, error.ticket);
      process.exitCode = 1;
    }
    if (command === "watch") return process.stdin.destroy();
  }
}

module.exports = { Client, PrimeError };
if (require.main === module) main();
