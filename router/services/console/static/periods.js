// Metrics by period, and the rates and levels that charts make of them.
import { clusterNow } from "./session.js";

// Routers write every 5 seconds, so the newest seconds are missing, and a few seconds would give too low a rate.
const WRITTEN_AFTER_S = 3;
const MEASURED_S_MIN = 15;

/**
 * Return `count` periods of `period` seconds, of which the last is the present one. One begins at the minute `originS`.
 * `times` are their beginnings, and `range` has CloudWatch's members for all of them.
 */
export function periodsUntilNow(count, period, originS = 0) {
  const nowS = clusterNow() / 1000;
  const EndTime = originS + (Math.floor((nowS - originS) / period) + 1) * period;
  const times = Array.from({ length: count }, (_, place) => EndTime - (count - place) * period);
  return { times, period, nowS, range: { StartTime: times[0], EndTime } };
}

/** Return a result of GetMetricData as one value for each of `times`, or null. */
export function valuesAt(times, { Timestamps = [], Values = [] } = {}) {
  const byTime = new Map(Timestamps.map((seconds, place) => [seconds, Values[place]]));
  return times.map((seconds) => byTime.get(seconds) ?? null);
}

/**
 * Return each period's sum divided by the seconds that it covers: the present period is unfinished, and nothing was
 * counted before `sinceS`. A period that covers too little has no rate, unless the one beside it has no sum either.
 */
export function rates(sums, { times, period, nowS }, sinceS = 0) {
  return times.map((start, place) => {
    if (start + period <= sinceS) return null;
    const seconds = Math.min(start + period, nowS - WRITTEN_AFTER_S) - Math.max(start, sinceS);
    if (seconds < MEASURED_S_MIN && (sums[place - 1] ?? sums[place + 1]) != null) return null;
    return (sums[place] ?? 0) / Math.max(seconds, MEASURED_S_MIN);
  });
}

/** Return the values of a level that is recorded at least every `everyS` seconds. Each holds until the next is due. */
export function levels(values, { period }, everyS) {
  const held = Math.ceil(everyS / period);
  return values.map((_, place) => values.slice(Math.max(0, place - held), place + 1).findLast((value) => value !== null) ?? null);
}
