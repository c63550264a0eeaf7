/**
 * Converts other libraries' TTLs, which can have fractions, or be huge for "never".
 */

/** The longest TTL of a store: 100 years. */
const ttlMsMax = 3_153_600_000_000

export function roundTtl(ttlMs: number): number {
  return Math.min(Math.ceil(ttlMs), ttlMsMax)
}
