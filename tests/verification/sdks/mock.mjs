// The payment provider of browser.mjs. It replays the first outcome of each key, and declines the card "empty".

import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

/** @typedef {"declined" | "refused" | "lost" | (() => Promise<void>)} Fault A function delays the reply. */

export class Provider {
  /** @type {string[]} What was carried out, such as "charges 500 visa". */
  ledger = [];
  /** @type {Fault[]} What the next calls meet, one each. */
  faults = [];
  /** @type {Map<string, string | null>} The id for each key, or null for a decline. */
  #outcomes = new Map();
  #server = createServer((request, response) => this.#answer(request, response));

  /** @returns {Promise<string>} The URL. */
  async listen() {
    await once(this.#server.listen(0, "127.0.0.1").unref(), "listening");
    return `http://127.0.0.1:${this.#server.address().port}`;
  }

  /**
   * Carries out the next call, but holds its reply back.
   * @returns {{ arrived: Promise<void>, release: () => void }}
   */
  hold() {
    const [arrival, release] = [Promise.withResolvers(), Promise.withResolvers()];
    this.faults.push(() => {
      arrival.resolve();
      return release.promise;
    });
    return { arrived: arrival.promise, release: release.resolve };
  }

  /**
   * @param {import("node:http").IncomingMessage} request
   * @param {import("node:http").ServerResponse} response
   * @returns {Promise<void>}
   */
  async #answer(request, response) {
    const { cents, card = "back" } = await json(request);
    const fault = this.faults.shift();
    if (fault === "refused") return void response.writeHead(429).end();
    const id = this.#outcomes.getOrInsertComputed(request.headers["idempotency-key"], () => {
      if (card === "empty" || fault === "declined") return null;
      this.ledger.push(`${request.url.slice(1)} ${cents} ${card}`);
      return crypto.randomUUID();
    });
    if (fault === "lost") return void response.destroy();
    if (typeof fault === "function") await fault();
    response.writeHead(id ? 200 : 402).end(id);
  }
}
