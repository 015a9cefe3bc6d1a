// Keeps a page current: an event of the cluster has it fetched again, and only what differs is changed.
// The files of this folder are served as one module. Pages work without it.

document.documentElement.classList.add("has-script");

const main = document.getElementById("main");
// What the reader is working on, and what scripts own.
const KEPT = "dialog[open], [data-edited], [aria-busy], [data-keep]";
let isPaused = false;
let updatedAt = new Date();

const pageOf = async (response) => new DOMParser().parseFromString(await response.text(), "text/html");

async function ask(url, options = { signal: AbortSignal.timeout(20_000) }) {
    const response = await fetch(url, { ...options, headers: { "Pontoon-Script": "1" } });
    return { ok: response.ok, next: response.headers.get("Pontoon-Location"), page: await pageOf(response) };
}

function element(name, properties, ...children) {
    const made = Object.assign(document.createElement(name), properties);
    made.append(...children);
    return made;
}

const notice = (tone, ...content) => element("div", { className: `notice ${tone}` }, element("div", {}, ...content));

// Otherwise the page would go on saying that everything works.
function showStale(why, ...more) {
    const stale = document.getElementById("stale");
    const shown = notice("warning", `This page is out of date since ${updatedAt.toISOString().slice(11, 19)} UTC: ${why} `, ...more);
    if (stale.textContent !== shown.textContent) stale.replaceChildren(shown);
}

function showCurrent() {
    updatedAt = new Date();
    document.getElementById("stale").replaceChildren();
}

const isAtEnd = (log) => log.scrollTop + log.clientHeight >= log.scrollHeight - 4;
const scrollToEnd = (log) => (log.scrollTop = log.scrollHeight);

// A button must never become that of another row while it has the focus.
const keyOf = (node) => [node.nodeName, ...["id", "data-key", "href", "name"].map((name) => node.getAttribute?.(name))].join();
const isKept = (node) => node.nodeType === Node.ELEMENT_NODE && (node.matches(KEPT) || node.querySelector("dialog[open], [data-edited], [aria-busy]"));

function patch(old, fresh) {
    if (old.isEqualNode(fresh)) return;
    if (old.nodeType !== Node.ELEMENT_NODE) return void (old.data = fresh.data);
    if (old.matches(KEPT)) return;
    for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
        const value = fresh.getAttribute(name);
        if (name === "open" || value === old.getAttribute(name)) continue;
        value === null ? old.removeAttribute(name) : old.setAttribute(name, value);
    }
    const unused = Map.groupBy(old.childNodes, keyOf);
    const pairs = Array.from(fresh.childNodes, (child) => [unused.get(keyOf(child))?.shift(), child]);
    for (const gone of [...unused.values()].flat()) if (!isKept(gone)) gone.remove();
    let before = null;
    for (const [same, child] of pairs) {
        const node = same ?? child;
        const isInPlace = same && (!before || before.compareDocumentPosition(same) & Node.DOCUMENT_POSITION_FOLLOWING);
        // Moving a dialog would close it.
        if (!isInPlace && !(same && isKept(same))) before ? before.after(node) : old.prepend(node);
        if (same) patch(same, child);
        before = node;
    }
}

function signInAgain(next) {
    if (!main.querySelector("[data-edited]")) return location.assign(next);
    showStale("your session has expired. What you typed stays here.", element("a", { href: "/", target: "_blank" }, "Sign in in a new tab"));
}

const NO_ANSWER = "the controller does not answer. Trying again…";

async function update() {
    const { ok, next, page } = await ask(location.href).catch(() => ({}));
    if (!main.dataset.every) return;
    if (next) return signInAgain(next);
    if (!ok) return showStale(page?.querySelector(".refusal")?.textContent ?? NO_ANSWER);
    showCurrent();
    const selection = getSelection();
    if (!selection.isCollapsed && main.contains(selection.anchorNode)) return;
    const read = new Set(Array.from(main.querySelectorAll(".log")).filter((log) => !isAtEnd(log)));
    patch(main, page.getElementById("main"));
    main.querySelectorAll(".log").forEach((log) => read.has(log) || scrollToEnd(log));
    document.title = page.title;
}

// Browsers allow six connections to a server, so only visible pages hold a stream. EventSource itself gives up after an error page.
function listen(address, handlers) {
    let source, retry;
    const connect = () => {
        source?.close();
        clearTimeout(retry);
        if (document.hidden) return;
        source = Object.assign(new EventSource(address()), handlers);
        source.addEventListener("error", () => {
            source.close();
            retry = setTimeout(connect, 3000);
        });
    };
    document.addEventListener("visibilitychange", connect);
    connect();
}

async function keepCurrent() {
    const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
    let isDue = false;
    const wake = () => (isDue = true);
    // The first event is the stream's start, which covers what happened since the page was made.
    listen(() => main.dataset.events, { onmessage: wake, onerror: wake });
    await sleep(1000);
    for (let last = performance.now(); main.dataset.every; await sleep(200)) {
        if (isPaused || document.hidden || !(isDue || performance.now() - last > main.dataset.every * 1000)) continue;
        [isDue, last] = [false, performance.now()];
        await update();
        // A busy cluster has events all the time, and a slow controller has other work.
        await sleep(Math.min(600 + 4 * (performance.now() - last), 10_000));
    }
}

if (main.dataset.every) keepCurrent();

document.getElementById("pause")?.addEventListener("click", ({ target }) => {
    isPaused = !isPaused;
    target.textContent = isPaused ? "Refresh again" : "Stop refreshing";
});


// On a phone, the tabs are one row that scrolls.
const currentTab = document.querySelector(".tabs a[aria-current]");
currentTab?.parentElement.scrollBy(currentTab.getBoundingClientRect().left - innerWidth / 3, 0);
