// Tells stories with the JavaScript of docs/guides/browser.md, on SQLite and on Postgres. The argument is the program
// of shop/main.rs.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, before, beforeEach, describe, test } from "node:test";

import { Provider } from "./mock.mjs";
import { Tab } from "./tab.mjs";

const PAID = "Paid. Thank you!";
const PROCESSING = "Your payment is being processed.";
const DECLINED = "The card was declined [form]";
const MAY_ARRIVE = "We have no result yet. Your payment may still arrive. [form]";
const NOT_LOADED = "We cannot load your order. Check that you are signed in, and reload.";
const SOFA = "charges 90000 visa";
const REFUND = "refunds 500 back";
const visa = { card: "visa" };

const offline = () => Promise.reject(new TypeError("fetch failed"));
const gateway = (status) => async () => new Response("<h1>Error</h1>", { status });
const afterTheWork = (fault) => async (send) => fault(await send());
const lost = afterTheWork(offline);
const cut = afterTheWork((whole) => new Response(new ReadableStream({ pull: (body) => body.error() }), whole));
const times = (count, fault) => Array(count).fill(fault);

/** Starts the program, and returns it with the first line that it prints. */
async function start(...words) {
  const child = spawn(process.argv[2], words, { stdio: ["pipe", "pipe", "inherit"] });
  const ended = once(child, "exit");
  const { value: line } = await createInterface(child.stdout)[Symbol.asyncIterator]().next();
  assert.ok(line, "the program has ended");
  return { child, ended, line };
}

const databases = {
  async SQLite() {
    const folder = mkdtempDisposableSync(join(tmpdir(), "idem-browser-"));
    return { url: `sqlite://${folder.path}/shop.db`, drop: folder.remove };
  },
  async Postgres() {
    const { child, ended, line } = await start();
    return { url: line, drop: () => (child.stdin.end(), ended) };
  },
};

for (const [store, open] of Object.entries(databases)) {
  describe(`on ${store}`, () => {
    const provider = new Provider();
    const shop = { url: "" };
    let database, providerUrl, server;

    async function kill() {
      server.child.kill("SIGKILL");
      await server.ended;
    }

    async function serve(...words) {
      server = await start(database.url, providerUrl, ...words);
      shop.url = `http://${server.line}`;
    }

    before(async () => {
      [database, providerUrl] = [await open(), await provider.listen()];
      await serve();
    });
    after(async () => {
      if (server) await kill();
      await database.drop();
    });
    beforeEach(() => Object.assign(provider, { ledger: [], faults: [] }));

    /** Returns the checkout page of a new order. */
    async function checkOut(item = "sofa", routes = "/orders/") {
      const cart = new Tab(shop);
      await cart.checkOut(item);
      const tab = new Tab(shop, cart.address, routes);
      await tab.showOrder();
      assert.equal(tab.shown, "[form]");
      return tab;
    }

    /** Returns the page that confirms a new refund of this tab's order. */
    async function askForRefund(tab, cents) {
      const headers = { Authorization: "Bearer ann", "Content-Type": "application/json" };
      const url = `${shop.url}/orders/${tab.address.split("=")[1]}/refunds`;
      const response = await fetch(url, { method: "POST", headers, body: String(cents) });
      assert.equal(response.status, 201);
      return new Tab(shop, `/refund?order=${(await response.json()).id}`, "/refunds/");
    }

    async function paidSofa() {
      const tab = await checkOut();
      await tab.onSubmit(visa);
      assertEnd(tab, PAID, SOFA);
      provider.ledger = [];
      return tab;
    }

    /** The second click comes while the provider has the call of the first. */
    async function clickTwiceDuringTheCall(tab) {
      const call = provider.hold();
      const first = tab.onSubmit(visa);
      await call.arrived;
      const second = tab.onSubmit(visa);
      await Promise.race([tab.shows(PROCESSING), second]);
      const meanwhile = tab.shown;
      call.release();
      await Promise.all([first, second]);
      assert.equal(new Set(tab.keys).size, 2);
      return meanwhile;
    }

    function assertEnd(tab, shown, ...ledger) {
      assert.deepEqual({ shown: tab.shown, ledger: provider.ledger }, { shown, ledger });
    }

    test("a double click at a slow provider charges once", async () => {
      const tab = await checkOut();
      assert.equal(await clickTwiceDuringTheCall(tab), PROCESSING);
      assertEnd(tab, PAID, SOFA);
    });

    test("a double click at a fast provider charges once", async () => {
      const tab = await checkOut();
      await tab.onSubmit(visa);
      await tab.onSubmit(visa);
      assertEnd(tab, PAID, SOFA);
    });

    test("two tabs that pay at once charge once", async () => {
      const tab = await checkOut();
      const other = tab.again();
      await Promise.all([tab.onSubmit(visa), other.onSubmit(visa)]);
      assertEnd(tab, PAID, SOFA);
      assertEnd(other, PAID, SOFA);
    });

    test("a click after a 504 charges once", async () => {
      const tab = await checkOut();
      const [call, timedOut] = [provider.hold(), Promise.withResolvers()];
      let upstream;
      tab.faults.push(async (send) => {
        upstream = send();
        await call.arrived;
        timedOut.resolve();
        return gateway(504)();
      });
      const first = tab.onSubmit(visa);
      await timedOut.promise;
      const second = tab.onSubmit(visa);
      await Promise.race([tab.shows(PROCESSING), second]);
      call.release();
      await Promise.all([first, second, upstream]);
      assertEnd(tab, PAID, SOFA);
    });

    test("a proxy's 404 after a reset connection hides no charge", async () => {
      const tab = await checkOut();
      // The browser repeats the request by itself, so the script sees only the 404.
      tab.faults.push(afterTheWork(gateway(404)));
      await tab.onSubmit(visa);
      assertEnd(tab, PAID, SOFA);
      await tab.onSubmit(visa);
      assertEnd(tab, PAID, SOFA);
    });

    for (const fault of ["lost", "refused"]) {
      test(`a call that is ${fault} at the provider is repeated, and charges once`, async () => {
        const tab = await checkOut();
        provider.faults.push(fault);
        await tab.onSubmit(visa);
        assertEnd(tab, PAID, SOFA);
        assert.deepEqual([tab.keys.length > 1, new Set(tab.keys).size], [true, 1]);
      });
    }

    test("a lost decline is shown, and another card is charged", async () => {
      const tab = await checkOut();
      tab.faults.push(lost);
      await tab.onSubmit({ card: "empty" });
      assertEnd(tab, DECLINED);
      await tab.onSubmit(visa);
      assertEnd(tab, PAID, SOFA);
    });

    test("after five lost responses, the order shows the charge", async () => {
      const tab = await checkOut();
      tab.faults = times(5, lost);
      await tab.onSubmit(visa);
      assertEnd(tab, PAID, SOFA);
      assert.deepEqual(tab.keys, times(5, tab.keys[0]));
    });

    test("a lost 400 is shown, and the corrected form is charged", async () => {
      const tab = await checkOut();
      tab.faults.push(lost);
      await tab.onSubmit({ card: "" });
      assertEnd(tab, "Please enter a card [form]");
      await tab.onSubmit(visa);
      assertEnd(tab, PAID, SOFA);
    });

    for (const status of [408, 409, 425, 429, 502]) {
      test(`a proxy's ${status} is retried with the same key`, async () => {
        const tab = await checkOut();
        tab.faults.push(gateway(status));
        await tab.onSubmit(visa);
        assertEnd(tab, PAID, SOFA);
        assert.equal(new Set(tab.keys).size, 1);
      });
    }

    test("the handler's own 409 is not retried", async () => {
      const tab = (await paidSofa()).again();
      await tab.onSubmit(visa);
      assertEnd(tab, PAID);
      assert.equal(tab.keys.length, 1);
    });

    for (const [name, faults] of [["is cut short", [cut]], ["is followed by a 401", [lost, gateway(401)]]]) {
      test(`a success that ${name} is shown as paid`, async () => {
        const tab = await checkOut();
        tab.faults = [...faults];
        await tab.onSubmit(visa);
        assertEnd(tab, PAID, SOFA);
      });
    }

    test("a redirect to the sign-in page is not shown as paid", async () => {
      const tab = await checkOut();
      tab.faults.push(gateway(200));
      await tab.onSubmit(visa);
      assertEnd(tab, "We could not confirm your payment. [form]");
    });

    test("an attempt that arrives after the next click charges nothing", async () => {
      const tab = await checkOut();
      let late;
      tab.faults = times(5, (send) => ((late = send), offline()));
      await tab.onSubmit({ card: "amex" });
      assertEnd(tab, MAY_ARRIVE);
      await tab.onSubmit(visa);
      assert.equal((await late()).status, 409);
      assertEnd(tab, PAID, SOFA);
    });

    test("a sofa that was ordered offline is not charged with a later candle", async () => {
      const sofa = await checkOut();
      sofa.faults = times(5, offline);
      await sofa.onSubmit(visa);
      const candle = await checkOut("candle");
      await candle.onSubmit({ ...visa, cents: 1 });
      assertEnd(candle, PAID, "charges 500 visa");
    });

    for (const [card, shown, ...ledger] of [
      ["visa", PAID, SOFA],
      ["empty", "The payment did not go through. Please try again. [form]"],
    ]) {
      test(`a reload during the call waits for the result of the card "${card}"`, async () => {
        const tab = await checkOut();
        const call = provider.hold();
        const click = tab.onSubmit({ card });
        await call.arrived;
        const reloaded = tab.again();
        const load = reloaded.showOrder();
        await reloaded.shows(PROCESSING);
        call.release();
        await Promise.all([click, load]);
        assertEnd(reloaded, shown, ...ledger);
      });
    }

    test("a retry keeps its sign-in header when another account signs in", async () => {
      const tab = await checkOut();
      tab.faults.push(() => ((tab.account = "bob"), offline()));
      await tab.onSubmit(visa);
      assertEnd(tab, NOT_LOADED, SOFA);
      const anns = tab.again();
      await anns.showOrder();
      assertEnd(anns, PAID, SOFA);
    });

    test("a retry with another account's cookie charges nobody", async () => {
      const tab = await checkOut();
      tab.faults.push(
        () => ((tab.account = "bob"), offline()),
        (send) => send({ Authorization: "Bearer bob" }),
      );
      await tab.onSubmit(visa);
      assertEnd(tab, NOT_LOADED);
    });

    test("two orders from one double click are both charged, as the page warns", async () => {
      const click = async () => (await checkOut()).onSubmit(visa);
      await Promise.all([click(), click()]);
      assert.deepEqual(provider.ledger, [SOFA, SOFA]);
    });

    test("a double click on a partial refund pays once, and a second refund goes through", async () => {
      const sofa = await paidSofa();
      const refund = await askForRefund(sofa, 500);
      assert.equal(await clickTwiceDuringTheCall(refund), PROCESSING);
      await refund.onSubmit({});
      assertEnd(refund, PAID, REFUND);
      const second = await askForRefund(sofa, 500);
      await second.onSubmit({});
      assertEnd(second, PAID, REFUND, REFUND);
    });

    test("two refunds do not exceed the price, and a declined one frees its amount", async () => {
      const sofa = await paidSofa();
      const [first, second] = [await askForRefund(sofa, 60000), await askForRefund(sofa, 50000)];
      provider.faults.push("declined");
      await first.onSubmit({});
      assertEnd(first, "The refund was declined [form]");
      await second.onSubmit({});
      await first.onSubmit({});
      assertEnd(first, "Not that much is left [form]", "refunds 50000 back");
    });

    test("under repeatable, the button stays after null, and the next click books the first charge", async () => {
      const tab = await checkOut("sofa", "/repeatable/");
      tab.faults.push(lost);
      await tab.onSubmit({ card: "empty" });
      assertEnd(tab, DECLINED);
      provider.faults = times(5, "lost");
      await tab.onSubmit(visa);
      assertEnd(tab, MAY_ARRIVE, SOFA);
      provider.faults = [];
      await tab.onSubmit({ card: "amex" });
      assertEnd(tab, PAID, SOFA);
    });

    test("under repeatable, a double click charges once", async () => {
      const tab = await checkOut("sofa", "/repeatable/");
      await clickTwiceDuringTheCall(tab);
      assertEnd(tab, PAID, SOFA);
    });

    test("under at_most_once, a decline opens the order, and a double click charges once", async () => {
      const tab = await checkOut("sofa", "/at_most_once/");
      await tab.onSubmit({ card: "empty" });
      assertEnd(tab, DECLINED);
      const reloaded = tab.again();
      assert.equal(await clickTwiceDuringTheCall(reloaded), PROCESSING);
      assertEnd(reloaded, PAID, SOFA);
    });

    test("after a server is killed during the call, the worker books the charge", async () => {
      await kill();
      await serve("hurried");
      const tab = await checkOut();
      const call = provider.hold();
      const click = tab.onSubmit(visa);
      await call.arrived;
      tab.faults = times(4, offline);
      await kill();
      call.release();
      await click;
      assertEnd(tab, NOT_LOADED, SOFA);
      await serve("hurried");
      const reloaded = tab.again();
      await reloaded.showOrder();
      assertEnd(reloaded, PAID, SOFA);
    });
  });
}
