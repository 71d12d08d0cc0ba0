// Refreshes the page in place and draws its charts. Everything else works without JavaScript.
"use strict";

const refreshMs = 3000;
const requestTimeoutMs = 15000;
const $ = (selector) => document.querySelector(selector);
const systemDark = matchMedia("(prefers-color-scheme: dark)");
const utc = (ms) => new Date(ms).toISOString().slice(0, 16).replace("T", " ");

// Browsers that block storage throw at its first use.
const settings = (() => { try { return localStorage; } catch { return {}; } })();
if (settings.metasrvTheme) document.documentElement.dataset.theme = settings.metasrvTheme;

function switchTheme() {
  const { dataset } = document.documentElement;
  const system = systemDark.matches ? "dark" : "light";
  const next = (dataset.theme || system) === "dark" ? "light" : "dark";
  settings.metasrvTheme = dataset.theme = next === system ? "" : next;
  drawCharts();
}

// colour resolves a CSS variable, because a canvas doesn't know light-dark().
function colour(name) {
  const probe = document.body.appendChild(document.createElement("i"));
  probe.style.color = `var(--${name})`;
  const { color } = getComputedStyle(probe);
  probe.remove();
  return color;
}

let plots = [];

function drawCharts() {
  plots.forEach((plot) => plot.destroy());
  const [muted, line, reads, writes] = ["muted", "line", "reads", "writes"].map(colour);
  const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
  const rate = (value) => (value == null ? "–" : compact.format(value).replace("K", "k"));
  const axis = { stroke: muted, font: `11px ${getComputedStyle(document.body).fontFamily}`, ticks: { show: false }, grid: { stroke: line, width: 1 } };
  plots = [...document.querySelectorAll("[data-chart]")].map((element) => {
    const chart = JSON.parse(element.dataset.chart);
    // The history and the forecast share their scale.
    const pair = [...element.closest(".charts").querySelectorAll("[data-chart]")].map((e) => JSON.parse(e.dataset.chart));
    const highest = Math.max(1, ...pair.flatMap((c) => [...c.reads, ...c.writes]));
    const days = chart.range[1] - chart.range[0] > 4 * 86400;
    const series = (label, stroke) => ({
      label, stroke, width: 1.5, value: (_, value) => rate(value),
      ...(chart.forecast
        ? { dash: [5, 4], points: { show: false } }
        : { fill: stroke.replace(")", ", 0.1)"), points: { show: true, size: 3, fill: stroke } }),
    });
    return new uPlot({
      width: element.clientWidth,
      height: 150,
      tzDate: (seconds) => uPlot.tzDate(new Date(seconds * 1000), "Etc/UTC"),
      cursor: { y: false, drag: { x: false } },
      legend: { markers: { width: 0, fill: (_, i) => [null, reads, writes][i] } },
      scales: { x: { range: chart.range }, y: { range: [0, 1.15 * highest] } },
      axes: [
        { ...axis, size: 24, space: 64, grid: { show: false }, values: (_, ticks) => ticks.map((t) => (days ? utc(t * 1000).slice(5, 10) : utc(t * 1000).slice(11))) },
        { ...axis, size: 42, values: (_, ticks) => ticks.map(rate) },
      ],
      series: [{ value: (_, t) => (t ? utc(t * 1000).slice(11) : "") }, series("RCU/s", reads), series("WCU/s", writes)],
    }, [chart.times, chart.reads, chart.writes], element);
  });
}

async function refresh() {
  const response = await fetch(location.href, { signal: AbortSignal.timeout(requestTimeoutMs) });
  if (response.redirected) return location.reload(); // the login has ended
  const next = new DOMParser().parseFromString(await response.text(), "text/html");
  if (!next.querySelector("#page")) throw new Error(response.statusText); // an error page of a proxy
  document.title = next.title;
  // Morphing keeps the scroll position, the focus and selected text. Fields keep what was typed.
  Idiomorph.morph($("#page"), next.querySelector("#page"), { callbacks: { beforeNodeMorphed: (node) => node.nodeName !== "INPUT" } });
  drawCharts();
}

async function poll() {
  while ($("#page[data-refresh]")) {
    await new Promise((resolve) => setTimeout(resolve, refreshMs));
    if (document.hidden) await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
    try {
      await refresh();
      $("#offline").hidden = true;
    } catch {
      document.title = "No response · metasrv";
      $("#offline").textContent = `This member does not respond. The page is from ${$("#updated").textContent}. Every other member has the console too.`;
      $("#offline").hidden = false;
    }
  }
}

// showArguments adds the fields of a confirmation to its metactl command.
function showArguments() {
  if (!$("#arguments")) return;
  const quote = (text) => (/^\w+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);
  $("#arguments").textContent = [...document.querySelectorAll("[data-flag]")]
    .filter((field) => field.value.trim() || field.required)
    .map((field) => ` ${field.dataset.flag || (/^\s*-/.test(field.value) ? "-- " : "")}${quote(field.value.trim() || "REASON")}`)
    .join("");
}

// describeCell gives a row of a heat map the tooltip for the cell under the pointer.
function describeCell({ target, clientX }) {
  const row = target.closest?.("[data-values]");
  if (!row) return;
  const { start, step, unit } = row.closest(".heat").dataset;
  const values = row.dataset.values.split(" ");
  const { left, width } = row.getBoundingClientRect();
  const column = Math.min(values.length - 1, Math.trunc(((clientX - left) / width) * values.length));
  row.parentNode.title = `${utc(Number(start) + column * step)} UTC: ${values[column] === "?" ? "unknown" : `${values[column]} ${unit}`}`;
}

addEventListener("DOMContentLoaded", () => {
  if ($("[data-retry]")) return location.replace($("[data-retry]").dataset.retry);
  $("#theme").addEventListener("click", switchTheme);
  systemDark.addEventListener("change", drawCharts);
  addEventListener("resize", drawCharts);
  addEventListener("input", showArguments);
  addEventListener("pointermove", describeCell);
  addEventListener("keydown", (event) => {
    if (event.key !== "/" || event.target.matches("input, select")) return;
    event.preventDefault();
    $("#search").focus();
  });
  showArguments();
  drawCharts();
  poll();
});
