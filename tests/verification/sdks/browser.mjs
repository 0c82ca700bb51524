// Runs the function of docs/guides/browser.md, as it stands there, against the program of server.rs, which is its argument.
// Needs `--localstorage-file`.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { after, beforeEach, test } from "node:test";

const page = readFileSync(new URL("../../../docs/guides/browser.md", import.meta.url), "utf8");
const [, code] = page.match(/^```js\n(.*?)^```/ms);

const server = spawn(process.argv[2], { stdio: ["ignore", "pipe", "inherit"] });
after(() => server.kill());
const [address] = await once(createInterface(server.stdout), "line");

/** Loads the page anew, so that only `localStorage` is left of earlier calls, and submits the form through `network`. */
function submit(form, network = fetch) {
  return new Function("fetch", `${code}; return submit`)(network)("checkout", `http://${address}/orders`, form);
}

const count = async () => Number(await (await fetch(`http://${address}/count`)).text());
let before;
const charges = async () => (await count()) - before;
beforeEach(async () => {
  localStorage.clear();
  before = await count();
});

const paid = (card) => ({ status: 200, text: card, sent: { card } });
const gateway = (status) => async () => new Response("", { status });
const afterTheWork = (fault) => async (...request) => fault(await fetch(...request));
const lost = afterTheWork(() => Promise.reject(new TypeError("fetch failed")));
const cut = afterTheWork((whole) => new Response(new ReadableStream({ pull: (body) => body.error() }), whole));

const faults = { "is lost": lost, "is cut short": cut };
for (const status of [408, 409, 425, 429, 502]) faults[`becomes ${status}`] = afterTheWork(gateway(status));
for (const [name, fault] of Object.entries(faults)) {
  test(`after a response that ${name}, a changed form gets the result of the first`, async () => {
    await assert.rejects(submit({ card: "first" }, fault));
    assert.deepEqual(await submit({ card: "second" }), paid("first"));
    assert.equal(await charges(), 1);
  });
}

test("a second purchase is charged", async () => {
  assert.deepEqual(await submit({ card: "first" }), paid("first"));
  assert.deepEqual(await submit({ card: "first" }), paid("first"));
  assert.equal(await charges(), 2);
});

test("after a decline or an invalid form, a changed form is charged", async () => {
  assert.equal((await submit({ card: "empty" })).status, 402);
  assert.equal((await submit({})).status, 422);
  await assert.rejects(submit({ card: "empty" }, lost));
  assert.equal((await submit({ card: "second" })).status, 402);
  assert.deepEqual(await submit({ card: "second" }), paid("second"));
  assert.equal(await charges(), 1);
});

test("a session that expires before the retry does not drop the key", async () => {
  await assert.rejects(submit({ card: "first" }, lost));
  await assert.rejects(submit({ card: "first" }, gateway(401)));
  assert.deepEqual(await submit({ card: "first" }), paid("first"));
  assert.equal(await charges(), 1);
});

test("a double click charges once, and its late response does not drop the next key", async () => {
  const { promise: mayArrive, resolve: arrive } = Promise.withResolvers();
  const late = submit({ card: "first" }, afterTheWork((response) => mayArrive.then(() => response)));
  assert.deepEqual(await submit({ card: "first" }), paid("first"));
  await assert.rejects(submit({ card: "second" }, lost));
  arrive();
  assert.deepEqual(await late, paid("first"));
  assert.deepEqual(await submit({ card: "second" }), paid("second"));
  assert.equal(await charges(), 2);
});
