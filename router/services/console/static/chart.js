// A chart of values against time. The library is loaded when the first chart has something to show.
import { clock, compact, orUnknown, time } from "./format.js";
import { html, useLayoutEffect, useRef, useState } from "./lib.js";
import { Empty } from "./ui.js";

/** A colour of the style sheet as it is now, for a canvas: `colourOf(element, "--accent")`. */
export function colourOf(element, name) {
  const before = element.style.color;
  element.style.color = `var(${name})`;
  const colour = getComputedStyle(element).color;
  element.style.color = before;
  return colour;
}

/** The width of an element in pixels, and a number that changes with the theme: when a canvas must be redrawn. */
export function useSurface(element) {
  const [width, setWidth] = useState(0);
  const [theme, setTheme] = useState(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(Math.floor(entry.contentRect.width)));
    const changed = () => setTheme((n) => n + 1);
    observer.observe(element.current);
    addEventListener("themechange", changed);
    return () => {
      observer.disconnect();
      removeEventListener("themechange", changed);
    };
  }, []);
  return [width, theme];
}

function optionsOf(element, { series, format, height, width, setAt }) {
  const [text, line] = ["--muted", "--grid"].map((name) => colourOf(element, name));
  const axis = { stroke: text, font: "11px system-ui, sans-serif", ticks: { show: false } };
  const tick = (plot, seconds) => (plot.scales.x.max - plot.scales.x.min > 172_800 ? time(seconds).slice(5, 10) : clock(seconds));
  return {
    width,
    height,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    scales: { y: { range: (_, low, high) => [Math.min(0, low), high > 0 ? high * 1.1 : 1] } },
    axes: [
      { ...axis, size: 24, space: 70, grid: { show: false }, values: (plot, all) => all.map((each) => tick(plot, each)) },
      { ...axis, size: 56, grid: { stroke: line, width: 1 }, values: (_, all) => all.map(format) },
    ],
    series: [
      {},
      ...series.map(({ values, colour }, i) => {
        const stroke = colourOf(element, `--series-${(colour ?? i) % 4}`);
        const alone = values.flatMap((value, at) => (value != null && values[at - 1] == null && values[at + 1] == null ? [at] : []));
        const fill = i === 0 ? stroke.replace("rgb(", "rgba(").replace(")", ", 0.08)") : undefined;
        return { stroke, fill, width: 1.5, points: { show: false, filter: () => alone, size: 5, fill: stroke } };
      }),
    ],
    hooks: { setCursor: [(plot) => setAt(plot.cursor.idx)] },
  };
}

/** `times` are rising Unix seconds; `series` are `{label, values, colour}` with null for a gap and a colour from 0 to 3; `format` words a value. */
export function Chart({ label, times, series, format = compact, height = 170, empty = "No data in this time." }) {
  const element = useRef(null);
  const [width, theme] = useSurface(element);
  const [at, setAt] = useState(null);
  const known = series.map(({ values }) => values.filter((value) => value != null));
  const hasData = known.some((values) => values.length);
  const data = [times, ...series.map(({ values }) => values)];
  useLayoutEffect(() => {
    if (!hasData || !width) return;
    let plot;
    let isGone = false;
    import("./vendor/uplot.js").then(({ default: Plot }) => {
      if (!isGone) plot = new Plot(optionsOf(element.current, { series, format, height, width, setAt }), data, element.current);
    });
    return () => {
      isGone = true;
      plot?.destroy();
    };
  }, [JSON.stringify(data), width, theme]);
  const words = orUnknown(format);
  const summary = series.map(
    (each, i) => `${each.label}: latest ${words(known[i].at(-1))}, highest ${words(known[i].length ? Math.max(...known[i]) : null)}`,
  );
  return html`<div class="chart">
    <div class="plot" style=${{ height: `${height}px` }}>
      <div ref=${element} role=${hasData ? "img" : undefined} aria-label=${hasData ? `${label}. ${summary.join(". ")}` : undefined} />
      ${!hasData && html`<${Empty}>${empty}<//>`}
    </div>
    <div class="legend">
      ${hasData &&
      series.map(
        (each, i) => html`<span class="series-${(each.colour ?? i) % 4}">${each.label} <b>${words(at == null ? known[i].at(-1) : each.values[at])}</b></span>`,
      )}
      ${hasData && at != null && html`<time>${time(times[at])}</time>`}
    </div>
  </div>`;
}
