// A browser's tab, which runs the JavaScript of docs/guides/browser.md as it stands there.

import { EventEmitter, once } from "node:events";
import { readFileSync } from "node:fs";

const page = readFileSync(new URL("../../../docs/guides/browser.md", import.meta.url), "utf8");
const code = Array.from(page.matchAll(/^```js\n(.*?)^```/gms), ([, block]) => block).join("\n");
const script = new Function(
  "{ fetch, location, render, setTimeout, signInHeaders }",
  `${code}; return { checkOut, onSubmit, showOrder }`,
);

/** @typedef {(send: (headers?: Record<string, string>) => Promise<Response>) => Promise<Response>} Fault */

export class Tab {
  /** @type {string} Who is signed in. */
  account = "ann";
  /** @type {Fault[]} What the next attempts of a payment meet, one each. `send` passes the attempt on. */
  faults = [];
  /** @type {string[]} The key of each attempt. */
  keys = [];
  /** @type {string} What the page shows. It ends with "[form]" if that includes the form. */
  shown = "";
  #renders = new EventEmitter();

  /**
   * Loads the script anew, so that only the address is left of earlier tabs.
   * @param {{ url: string }} shop
   * @param {string} address
   * @param {string} routes The shop's routes that stand in for `/orders/`.
   */
  constructor(shop, address = "/", routes = "/orders/") {
    Object.assign(this, { shop, address, routes });
    const globals = {
      fetch: (path, request) => this.#fetch(path, request),
      location: { search: new URL(address, shop.url).search, assign: (next) => (this.address = next) },
      render: (text, { hasForm }) => {
        this.shown = hasForm ? `${text} [form]`.trim() : text;
        this.#renders.emit(this.shown);
      },
      setTimeout: (wake, milliseconds) => setTimeout(wake, milliseconds / 20),
      signInHeaders: () => ({ Authorization: `Bearer ${this.account}` }),
    };
    Object.assign(this, script(globals));
  }

  /** @returns {Tab} A second tab with this address, or this one after a reload. */
  again() {
    return new Tab(this.shop, this.address, this.routes);
  }

  /**
   * @param {string} text
   * @returns {Promise<void>}
   */
  async shows(text) {
    if (this.shown !== text) await once(this.#renders, text);
  }

  /**
   * @param {string} path
   * @param {RequestInit} request
   * @returns {Promise<Response>}
   */
  async #fetch(path, request) {
    const url = this.shop.url + path.replace("/orders/", this.routes);
    const send = (headers) => fetch(url, { ...request, headers: { ...request.headers, ...headers } });
    if (!path.endsWith("/payment")) return send();
    this.keys.push(request.headers["Idempotency-Key"]);
    const fault = this.faults.shift();
    return fault ? fault(send) : send();
  }
}
