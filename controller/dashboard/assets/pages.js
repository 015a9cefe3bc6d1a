// What pages gain with JavaScript, besides the updates that htmx fetches. They all work without it.

const FOCUSABLE = "a, button, summary, [tabindex]";
const SCROLLABLE = ".scroll, .log";

const pause = document.getElementById("pause");
const stale = document.getElementById("stale");
let isPaused = false;
let updatedAt = new Date();

if (pause && document.querySelector("[hx-trigger]")) {
    pause.hidden = false;
    pause.onclick = () => {
        isPaused = !isPaused;
        pause.textContent = isPaused ? "Resume updates" : "Pause updates";
    };
}

for (const button of document.querySelectorAll("button.copy")) {
    button.hidden = false;
    button.onclick = async () => {
        const text = button.previousElementSibling;
        getSelection().selectAllChildren(text);
        // There is no clipboard over plain HTTP, except on this machine.
        const isCopied = await navigator.clipboard?.writeText(text.textContent).then(() => true, () => false);
        button.textContent = isCopied ? "Copied" : "Selected: press Ctrl-C";
    };
}

const scrollToEnd = (log) => (log.scrollTop = log.scrollHeight);
document.querySelectorAll(".log").forEach(scrollToEnd);

document.addEventListener("htmx:beforeRequest", (event) => {
    const selection = getSelection();
    const isSelected = !selection.isCollapsed && event.target.contains(selection.anchorNode);
    if (isPaused || isSelected || document.hidden) event.preventDefault();
});

// An update replaces a part of the page. The reader keeps the focus and the position in it.
const restorers = new Map();

document.addEventListener("htmx:beforeSwap", ({ detail: { target: part } }) => {
    const identity = (element) => element.getAttribute("aria-label") ?? element.textContent;
    const focused = part.contains(document.activeElement) ? identity(document.activeElement) : null;
    const positions = Array.from(part.querySelectorAll(SCROLLABLE), (box) => ({
        left: box.scrollLeft,
        top: box.scrollTop,
        isAtEnd: box.scrollTop + box.clientHeight >= box.scrollHeight - 2,
    }));
    restorers.set(part.id, (fresh) => {
        const same = Array.from(fresh.querySelectorAll(FOCUSABLE)).find((element) => identity(element) === focused);
        same?.focus({ preventScroll: true });
        fresh.querySelectorAll(SCROLLABLE).forEach((box, at) => {
            const { left, top, isAtEnd } = positions[at] ?? { left: 0, top: 0, isAtEnd: true };
            box.scrollTo(left, top);
            if (isAtEnd) scrollToEnd(box);
        });
    });
});

document.addEventListener("htmx:afterSwap", ({ target: fresh }) => {
    restorers.get(fresh.id)?.(fresh);
    updatedAt = new Date();
    stale.hidden = true;
});

// Otherwise the page would go on saying that everything works.
for (const failure of ["htmx:sendError", "htmx:responseError", "htmx:timeout"]) {
    document.addEventListener(failure, ({ detail: { xhr } }) => {
        const said = new DOMParser().parseFromString(xhr.responseText, "text/html").querySelector(".problem");
        const why = said?.textContent ?? "the controller does not answer";
        const text = `This page is out of date since ${updatedAt.toLocaleTimeString()}: ${why}`;
        if (stale.textContent !== text) stale.textContent = text;
        stale.hidden = false;
    });
}
