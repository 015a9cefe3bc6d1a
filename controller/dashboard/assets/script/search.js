// Ctrl-K opens the search in a dialog. The arrow keys choose a result, and Enter opens it.

function setUpSearch(dialog) {
    const [input, results] = [dialog.querySelector("input"), dialog.querySelector("[aria-live]")];
    let latest;
    const search = async (words) => {
        const { page } = await ask(`/search?${new URLSearchParams({ q: words })}`).catch(() => ({}));
        if (words === input.value) results.replaceChildren(page?.getElementById("results") ?? notice("bad", "The search failed. Load the page again."));
    };
    const open = (event) => {
        event.preventDefault();
        dialog.showModal();
        input.select();
        latest = search(input.value);
    };
    document.getElementById("open-search").onclick = open;
    document.addEventListener("keydown", (event) => {
        if (event.key?.toLowerCase() === "k" && (event.ctrlKey || event.metaKey) && !event.target.closest("#terminal")) open(event);
    });
    input.oninput = () => (latest = search(input.value));
    input.form.onsubmit = async (event) => {
        event.preventDefault();
        await latest;
        results.querySelector("a")?.click();
    };
    dialog.onclick = ({ target }) => void (target === dialog && dialog.close());
    dialog.onkeydown = (event) => {
        if (event.key === "Escape") dialog.close();
        const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
        if (!step) return;
        event.preventDefault();
        const all = [input, ...results.querySelectorAll("a")];
        all.at((all.indexOf(document.activeElement) + step) % all.length).focus();
    };
}

document.querySelectorAll("dialog#search").forEach(setUpSearch);

