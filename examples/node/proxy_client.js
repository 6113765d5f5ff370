#!/usr/bin/env node
// A client of prime proxy. It uses only the standard library; see docs/develop/other-languages.md.
//
//     proxy_client.js submit|query SOCKET...
//
// sends each line of its standard input, and prints the result or the error.
"use strict";

const fs = require("node:fs");
const http = require("node:http");
const { dirname, isAbsolute, join } = require("node:path");
const readline = require("node:readline");
const { buffer } = require("node:stream/consumers");
const { setTimeout: sleep } = require("node:timers/promises");

const TEMPORARY = [429, 503, 504];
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
    return String(await this.#repeat("POST", "/v1/tickets", payload));
  }

  /** Executes an update once, and returns its result. @param {string | Buffer} payload */
  async submit(payload, ticket = "") {
    ticket ||= await this.ticket(payload);
    return this.#repeat("PUT", `/v1/updates/${ticket}`, payload, ticket);
  }

  /** Returns a linearizable answer. @param {string | Buffer} payload */
  query(payload) {
    return this.#repeat("POST", "/v1/queries", payload);
  }

  /**
   * Tries the proxies in turn, until one gives a final response or the timeout has passed.
   * @param {string} method @param {string} path @param {string | Buffer} payload
   */
  async #repeat(method, path, payload, ticket = "") {
    if (typeof payload !== "string" && !(payload instanceof Uint8Array)) {
      throw new TypeError("the payload must be a string or a Buffer");
    }
    if (/[^\w-]/.test(ticket)) throw new TypeError(`malformed ticket: ${JSON.stringify(ticket)}`);
    const deadline = performance.now() + this.timeoutMs;
    const { pool } = this;
    const noResponse = { error: "no-response", executed: ticket ? "unknown" : "no" };
    let error = new PrimeError({ ...noResponse, message: "timed out while waiting for a proxy" }, ticket);
    for (;;) {
      try {
        if (--pool.permits < 0) {
          await new Promise((resolve) => pool.queue.push(resolve));
          if (performance.now() > deadline) throw error;
        }
        for (const socketPath of pool.sockets) {
          if (silent.get(socketPath)) continue; // a frozen proxy must not take all permits again
          const isProbe = silent.has(socketPath);
          if (isProbe) silent.set(socketPath, true);
          const response = await exchange({ socketPath, method, path }, payload).catch((cause) => {
            if (isProbe || !silent.has(socketPath)) silent.set(socketPath, false);
            if (cause instanceof UnsafeSocket) {
              throw new PrimeError({ ...noResponse, error: "unsafe-socket", message: cause.message }, ticket);
            }
            error = new PrimeError({ ...noResponse, message: String(cause) }, ticket);
          });
          if (response) {
            silent.delete(socketPath);
            if (response.status === 200) return response.body;
            error = new PrimeError(JSON.parse(String(response.body)), ticket);
            if (!TEMPORARY.includes(response.status)) throw error;
          }
          pool.sockets = [...pool.sockets.filter((other) => other !== socketPath), socketPath]; // try it last
        }
      } finally {
        pool.permits++;
        pool.queue.shift()?.();
      }
      if (performance.now() > deadline) throw error;
      await sleep(200);
    }
  }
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
 * @returns {Promise<{status: number, body: Buffer}>}
 */
async function exchange(options, payload) {
  checkPath(options.socketPath);
  const request = http.request({ ...options, agent });
  // A working proxy responds within 30 seconds.
  const timer = setTimeout(() => request.destroy(new Error("no response within 40 seconds")), 40_000);
  try {
    const response = await new Promise((resolve, reject) => {
      request.on("response", resolve).on("error", reject).end(payload);
    });
    const body = await buffer(response);
    if (response.statusCode >= 500 && !body.includes('"executed":')) {
      throw new Error(`status ${response.statusCode} from a load balancer or another intermediary`);
    }
    return { status: response.statusCode, body };
  } finally {
    clearTimeout(timer);
  }
}

async function main() {
  const [command, ...sockets] = process.argv.slice(2);
  if (sockets.length === 0 || (command !== "submit" && command !== "query")) {
    console.error("usage: proxy_client.js submit|query SOCKET... < PAYLOADS");
    process.exit(1);
  }
  if (!sockets.some(fs.existsSync)) console.error(`waiting for a proxy at ${sockets[0]}`);
  const client = new Client(sockets);
  for await (const line of readline.createInterface({ input: process.stdin, crlfDelay: Infinity })) {
    try {
      console.log(String(await client[command](line)));
    } catch (error) {
      if (!(error instanceof PrimeError)) throw error;
      console.error(error.message, error.ticket);
      process.exitCode = 1;
    }
  }
}

module.exports = { Client, PrimeError };
if (require.main === module) main();
