// The values of a chart under the pointer or by the arrow keys, and picking a time on a timeline.

const tipsOf = (plot) => plot.dataset.tips.split(";").filter(Boolean).map((tip) => tip.split("|"));

function partOf(figure, { clientX }) {
    const { left, width } = figure.getBoundingClientRect();
    return Math.min(Math.max((clientX - left) / width, 0), 1);
}

function showTip(plot, index) {
    const [tip, [place, text] = []] = [plot.querySelector(".tip"), tipsOf(plot)[index]];
    if (!text) return;
    tip.dataset.index = index;
    tip.style.left = `${place}%`;
    tip.classList.toggle("late", place > 50);
    tip.replaceChildren(element("span", {}, text));
}

document.addEventListener("pointermove", (event) => {
    const plot = event.target.closest?.(".plot");
    if (!plot) return;
    const wanted = partOf(plot, event) * 100;
    const distances = tipsOf(plot).map(([place]) => Math.abs(place - wanted));
    showTip(plot, distances.indexOf(Math.min(...distances)));
});

document.addEventListener("keydown", ({ target: plot, key }) => {
    const step = { ArrowRight: 1, ArrowLeft: -1 }[key];
    if (!step || !plot.matches(".plot")) return;
    const tip = plot.querySelector(".tip");
    showTip(plot, tip.hasChildNodes() ? Number(tip.dataset.index) + step : tipsOf(plot).length - 1);
});

for (const leaving of ["pointerout", "focusout"]) {
    document.addEventListener(leaving, ({ target }) => target.closest?.(".plot")?.querySelector(".tip").replaceChildren());
}

document.addEventListener("click", (event) => {
    const timeline = event.target.closest(".timeline[data-from]");
    if (!timeline) return;
    const { from, until } = timeline.dataset;
    const input = timeline.closest(".card").querySelector("[type=datetime-local]");
    input.value = new Date(Number(from) + partOf(timeline, event) * (until - from)).toISOString().slice(0, 19);
    input.form.toggleAttribute("data-edited", true);
    input.focus();
});

