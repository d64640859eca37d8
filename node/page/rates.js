// rates.js - request rates and latency quantiles, from the counters in successive statuses.

/** @typedef {import("./api.js").Status} Status */
/** @typedef {{rate: number, errors: number, p50: number, p99: number}} Load NaN where unknown */

/** @param {number[]} numbers */
const sum = (numbers) => numbers.reduce((a, b) => a + b, 0);

/**
 * Interpolates within a bucket, like Prometheus's histogram_quantile().
 * @param {number} q
 * @param {number[]} buckets
 * @param {number[]} bounds one fewer than buckets
 */
function quantile(q, buckets, bounds) {
  let rank = q * sum(buckets);
  if (rank === 0) return NaN;
  for (const [i, upper] of bounds.entries()) {
    const lower = bounds[i - 1] || 0;
    if (rank <= buckets[i]) return lower + (upper - lower) * rank / buckets[i];
    rank -= buckets[i];
  }
  return bounds[bounds.length - 1];
}

/**
 * Returns the combined load of some routes on some processes, timed by their own clocks.
 * @param {Status[][]} histories for each process, statuses of one run, newest first
 * @param {import("./api.js").Route[]} routes
 * @returns {Load}
 */
export function measure(histories, routes) {
  const buckets = /** @type {number[]} */ ([]);
  let bounds = /** @type {number[]} */ ([]);
  let errors = 0;
  for (const statuses of histories.filter((h) => h.length > 1)) {
    const { requests: now, uptime_s: end = 0 } = statuses[0];
    const { requests: then, uptime_s: start = 0 } = statuses[statuses.length - 1];
    if (!now || !then) continue;
    bounds = now.bounds_us;
    for (const route of routes) {
      errors += (now[route].errors - then[route].errors) / (end - start);
      now[route].buckets.forEach((n, i) => {
        buckets[i] = (buckets[i] || 0) + (n - then[route].buckets[i]) / (end - start);
      });
    }
  }
  return {
    rate: buckets.length > 0 ? sum(buckets) : NaN,
    errors,
    p50: quantile(0.5, buckets, bounds),
    p99: quantile(0.99, buckets, bounds),
  };
}
