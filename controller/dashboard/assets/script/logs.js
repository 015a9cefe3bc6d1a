// Appends new lines to a log. Scrolling up holds it still.

const MOST_LINES = 5000;

function follow(log) {
    let known, waiting = [];
    const flush = () => {
        const follows = isAtEnd(log);
        log.append(...waiting.splice(0));
        while (log.childElementCount > MOST_LINES) log.firstChild.remove();
        if (follows) scrollToEnd(log);
    };
    // A stream begins at the time of the newest line, so lines of that millisecond come again.
    const address = () => {
        flush();
        const lines = Array.from(log.children);
        const newest = Math.max(0, ...lines.map((line) => line.dataset.at ?? 0));
        known = Map.groupBy(lines.filter((line) => (line.dataset.at ?? newest) == newest), (line) => line.outerHTML);
        return `${log.dataset.follow}&after=${newest}`;
    };
    const onmessage = ({ data }) => {
        const line = element("template", { innerHTML: data }).content.firstChild;
        if (!known.get(line.outerHTML)?.pop() && waiting.push(line) === 1) setTimeout(flush, 100);
    };
    const onerror = async () => {
        const { next } = await ask("/account").catch(() => ({}));
        next ? location.reload() : showStale("the output has stopped arriving. Trying again…");
    };
    listen(address, { onmessage, onerror, onopen: showCurrent });
}

document.querySelectorAll(".log").forEach(scrollToEnd);
document.querySelectorAll("[data-follow]").forEach(follow);
