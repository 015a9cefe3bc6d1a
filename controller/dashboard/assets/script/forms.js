// Sends forms without leaving the page, so that no failure loses what was typed or chosen. Also dialogs and copying.

document.addEventListener("input", ({ target }) => {
    target.form?.setAttribute("data-edited", "");
    if (target.type !== "file") return;
    // The files of a form are alternatives, and browsers have no button that empties one.
    for (const other of target.form.querySelectorAll("[type=file]")) if (other !== target) other.value = "";
    target.form.querySelector("[name=_confirmed]")?.setAttribute("value", "");
    checkSizes(target.form);
    target.reportValidity();
});

function checkSizes(form) {
    const limits = JSON.parse(form.querySelector("[data-limits]")?.dataset.limits ?? "{}");
    for (const [name, [most, why]] of Object.entries(limits)) {
        const size = Array.from(form.elements[name].files).reduce((sum, file) => sum + file.size, 0);
        form.elements[name].setCustomValidity(size > most ? why : "");
    }
}

function showRefusal(form, refusal) {
    form.querySelectorAll(".refusal").forEach((old) => old.remove());
    form.prepend(Object.assign(refusal, { tabIndex: -1 }));
    form.toggleAttribute("data-edited", true);
    refusal.focus();
}

function showReturned(form, fresh) {
    form.replaceWith(fresh);
    fresh.toggleAttribute("data-edited", true);
    for (const chosen of form.querySelectorAll("[type=file]")) fresh.elements[chosen.name].files = chosen.files;
    const first = fresh.querySelector("[aria-invalid], .review, .refusal");
    if (first?.matches(".refusal")) first.tabIndex = -1;
    if (first?.matches(".review")) fresh.lastElementChild.scrollIntoView({ block: "center" });
    first?.focus();
    // After a conflict, the rest of the page shows the other change.
    if (main.dataset.every && !isPaused) update();
}

function showResult(page) {
    delete main.dataset.every;
    main.replaceChildren(...page.getElementById("main").childNodes);
    document.title = page.title;
    main.focus();
    scrollTo(0, 0);
}

// Forms may share a revision. A change that has left a form's values alone is no conflict for it.
function renewRevision(form, fresh) {
    const [old, next] = [form, fresh].map((one) => one?.querySelector("[name^=_revision]"));
    if (old && next && form.elements._shown.value === fresh.elements._shown.value && !form.querySelector(".review")) old.value = next.value;
}

function offerOutcome(href) {
    const offer = Object.assign(notice("neutral", "Your change was sent. This page stays, as it has other input. ", element("a", { href }, "See the outcome")), { id: "sent", tabIndex: -1 });
    offer.toggleAttribute("data-keep", true);
    document.getElementById("heading").after(offer);
    offer.focus();
}

// Leaving the page would lose what is typed into its other forms.
async function goOn(form, next) {
    const others = Array.from(main.querySelectorAll(".form[data-edited]:has(.field):not(dialog *)")).filter((other) => other !== form);
    if (!others.length) return location.assign(next);
    // Not as a script, which gets no toast.
    const response = await fetch(location.href, { redirect: "error", signal: AbortSignal.timeout(20_000) });
    if (!response.ok) return location.assign(next);
    const page = await pageOf(response);
    form.closest("dialog")?.close();
    form.ariaBusy = null;
    form.removeAttribute("data-edited");
    main.querySelectorAll("#toast, #sent").forEach((old) => old.remove());
    patch(main, page.getElementById("main"));
    form.reset();
    for (const other of others) renewRevision(other, page.getElementById(other.getAttribute("id")));
    if (next !== location.pathname) offerOutcome(next);
}

// Closing its dialog aborts an upload. Once the last byte is sent, that could no longer stop its effect, so the dialog
// stays. Unlike fetch, XMLHttpRequest tells when that is. It has no time limit; the controller ends one that stalls.
function upload(form, data) {
    const [request, dialog, over] = [new XMLHttpRequest(), form.closest("dialog"), new AbortController()];
    const cancel = dialog?.querySelector(".close");
    let isSent = false;
    request.upload.onload = () => {
        isSent = true;
        cancel?.toggleAttribute("inert", true);
    };
    dialog?.addEventListener("cancel", (event) => isSent && event.preventDefault(), { signal: over.signal });
    dialog?.addEventListener("close", () => isSent || request.abort(), { signal: over.signal });
    return new Promise((resolve) => {
        const answer = () => ({
            ok: request.status < 300,
            next: request.getResponseHeader("Pontoon-Location"),
            page: new DOMParser().parseFromString(request.responseText, "text/html"),
        });
        request.onload = () => resolve(answer());
        request.onerror = () => resolve({});
        request.onabort = () => resolve({ isCancelled: true });
        request.open("POST", form.getAttribute("action"));
        request.setRequestHeader("Pontoon-Script", "1");
        request.send(data);
    }).finally(() => {
        over.abort();
        cancel?.removeAttribute("inert");
    });
}

document.addEventListener("submit", async (event) => {
    const form = event.target;
    if (!form.matches(".form")) return;
    event.preventDefault();
    if (form.ariaBusy) return;
    form.ariaBusy = "true";
    const data = new FormData(form, event.submitter);
    const post = () => ask(form.getAttribute("action"), { method: "POST", body: new URLSearchParams(data), signal: AbortSignal.timeout(300_000) });
    const { ok, next, page, isCancelled } = await (form.enctype.startsWith("multipart/") ? upload(form, data) : post()).catch(() => ({}));
    if (next) return goOn(form, next).catch(() => location.assign(next));
    form.ariaBusy = null;
    if (isCancelled) return form.removeAttribute("data-edited");
    const [fresh, refusal] = [page?.getElementById(form.getAttribute("id")), page?.querySelector(".refusal")];
    if (fresh) return showReturned(form, fresh);
    if (ok && !refusal) return showResult(page);
    const unknown = "The controller did not answer, so it is not known whether this was applied. What you typed is still here: send it again in a moment.";
    showRefusal(form, refusal ?? element("div", { className: "refusal", role: "alert" }, notice("bad", unknown)));
});

// Going back must not show a form that is still being sent.
addEventListener("pageshow", ({ persisted }) => persisted && location.reload());

async function copy(button) {
    const text = button.previousElementSibling;
    getSelection().selectAllChildren(text);
    // There is no clipboard over plain HTTP, except on this machine.
    const isCopied = await navigator.clipboard?.writeText(text.textContent).then(() => true, () => false);
    button.textContent = isCopied ? "Copied" : "Press Ctrl-C";
    if (isCopied) getSelection().removeAllRanges();
}

// Adds a variable to the changes that are being collected.
function stage({ dataset, value }) {
    const field = main.querySelector(`[name=${dataset.stage}]`);
    field.value = [field.value.trimEnd(), value.trimEnd()].filter(Boolean).join(field.matches("textarea") ? "\n" : " ");
    field.form.toggleAttribute("data-edited", true);
    field.closest("dialog")?.showModal();
    field.focus();
}

document.addEventListener("click", (event) => {
    const button = event.target.closest("button, .close");
    if (button?.matches(".copy")) return copy(button);
    if (button?.matches("[data-stage]")) return stage(button);
    if (button?.matches(".close")) button.closest("dialog").close();
    else if (button?.popoverTargetElement?.matches("dialog")) button.popoverTargetElement.showModal();
    else return;
    event.preventDefault();
});

// A form without fields has nothing to keep once its message was read.
document.addEventListener("focusout", ({ target, relatedTarget }) => {
    const form = target.closest?.(".form");
    if (form && !form.contains(relatedTarget) && !form.querySelector(".field")) form.removeAttribute("data-edited");
});

